//! Suggests the name that the user probably meant.

/// The element of `known` that is most similar to `name`, if one is similar enough.
///
/// ```
/// use porcupine::formats::nearest;
///
/// let fields = ["call", "return", "client"];
/// assert_eq!(nearest("ret", fields), Some("return"));
/// assert_eq!(nearest("retrun", fields), Some("return"));
/// assert_eq!(nearest("colour", fields), None);
/// ```
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let name = name.to_lowercase();
    let likeness = |known: &str| strsim::jaro_winkler(&name, &known.to_lowercase());
    known
        .into_iter()
        .map(|known| (likeness(known), known))
        .max_by(|a, b| a.0.total_cmp(&b.0))
        .filter(|(likeness, _)| *likeness > 0.8)
        .map(|(_, known)| known)
}

/// Whether `name` is `known` with a typo. Names of up to three characters may differ only in case.
pub(super) fn is_misspelt(name: &str, known: &str) -> bool {
    let errors = usize::from(known.len() > 3);
    name.len() <= known.len() + 1
        && strsim::damerau_levenshtein(&name.to_lowercase(), known) <= errors
}

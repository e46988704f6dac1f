//! Suggests the name that the user probably meant.

/// A name is suggested only if its Jaro-Winkler similarity, from 0 to 1, exceeds this.
const MIN_SIMILARITY: f64 = 0.8;
/// In a name of up to this length, a single edit is likely to give a different word.
const SHORT_NAME_LEN: usize = 3;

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
    let (best, similarity) = known
        .into_iter()
        .map(|candidate| (candidate, strsim::jaro_winkler(&name, &candidate.to_lowercase())))
        .max_by(|(_, a), (_, b)| a.total_cmp(b))?;
    (similarity > MIN_SIMILARITY).then_some(best)
}

/// Whether `name` is `known` with a typo. Names of up to three characters may differ only in case.
pub(super) fn is_misspelt(name: &str, known: &str) -> bool {
    let max_edits = if known.len() > SHORT_NAME_LEN { 1 } else { 0 };
    name.len() <= known.len() + 1
        && strsim::damerau_levenshtein(&name.to_lowercase(), known) <= max_edits
}

//! Writes values for an older build that has not said which version of their type it has.
//!
//! A client of release 0.2.0 sends a request, and nothing about its type of reply. If the request
//! has an older definition than ours, the reply probably has one too, because a new request usually
//! brings a new variant of the reply. Two facts help to write a reply that this client can read:
//!
//! * A struct or enum that occurs in the request has the same parts in the reply.
//! * The client reads not only its own version of the reply, but also the older ones that its
//!   [search](super::search) finds. So we cut each other enum off after the last variant that the
//!   value uses. That loses nothing, and is no newer than any version that can express the value.
//!
//! ```text
//!   our reply        enum Reply { Added(u64), Read(u64), Listed(Vec<String>) }
//!   the client's     enum Reply { Added(u64), Read(u64) }
//!   for `Added(7)`   enum Reply { Added(u64) }
//! ```
//! The other structs keep all their fields. The client may know those, and would then silently get
//! their defaults instead of their values.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::de::DeserializeOwned;

use super::combinations::{weight_found_within, weight_of};
use super::downgrade::{convert_error, downgrade_frame, value_in};
use super::reading::{ReadValue, find_newer_parts, read_and_drop};
use super::search::{Mutex, lock};
use super::{Definition, Truncation, Version};
use crate::trace::{Traced, trace_version};
use crate::type_info::TypeInfo;
use crate::{Error, Fingerprint};

/// How many combinations the older build may have to try before it finds the version that we have
/// chosen. It tries up to 10,000, but its first call waits for that.
const SEARCH_LENGTH_MAX: usize = 2000;

/// The maximum number of elements in each cache of this file. A full one is emptied.
const CACHE_LENGTH_MAX: usize = 1024;

/// A build of which we know only that it has written a value with an older version of a type.
#[derive(Clone, Copy)]
pub struct OlderBuild {
    written_type: &'static TypeInfo,
    written_fingerprint: Fingerprint,
}

impl fmt::Debug for OlderBuild {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OlderBuild").field(&self.written_fingerprint).finish()
    }
}

/// Whether the outermost enum of a type may have grown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Outermost {
    MayGrow,
    /// It is an envelope that all builds share, around a type that may have grown.
    NeverGrows,
}

impl OlderBuild {
    /// The build that has written `encoded`. `None` unless that is a value of `T` with fewer fields
    /// or variants than `T` has now.
    pub fn that_wrote<T: DeserializeOwned + 'static>(encoded: &[u8]) -> Option<OlderBuild> {
        let written_type = TypeInfo::of::<T>();
        let written_fingerprint = Fingerprint::of_value(encoded)?;
        written_type.find_version(written_fingerprint)?;

        let is_older =
            written_type.full_fingerprint(written_fingerprint) != written_type.fingerprint;
        is_older.then_some(OlderBuild { written_type, written_fingerprint })
    }

    /// Converts `encoded`, a value with the current version of `T`, to the version that this build
    /// most likely reads. It loses only the fields that this build is known to lack.
    ///
    /// # Errors
    /// [`Error::New`] if the value uses a variant that this build is known to lack.
    /// [`Error::Refused`] if the type's own `Deserialize` rejects the value.
    pub fn convert<T: DeserializeOwned + 'static>(
        self,
        encoded: &[u8],
        outermost: Outermost,
    ) -> Result<Vec<u8>, Error> {
        self.convert_type(TypeInfo::of::<T>(), &mut read_and_drop::<T>, encoded, outermost)
    }

    /// The part of [`convert`](OlderBuild::convert) that is compiled only once.
    fn convert_type(
        self,
        type_info: &TypeInfo,
        read_value: &mut ReadValue<'_>,
        encoded: &[u8],
        outermost: Outermost,
    ) -> Result<Vec<u8>, Error> {
        let plans = &type_info.search.plans;
        let plan = plans.get_or_insert((self.written_fingerprint, outermost), || {
            Plan::new(type_info, self.known_parts(), outermost)
        });

        let value = value_in(type_info, encoded)?;
        let uses = type_info.stack.run(|| find_newer_parts(&plan.probe, value, read_value));
        let uses = uses.map_err(convert_error)?;
        let variant_counts: Vec<usize> =
            plan.open_enums.iter().map(|&definition| uses.variants_needed(definition)).collect();

        let choose = || plan.choose_version(type_info, &variant_counts);
        let target = *plan.targets.get_or_insert(variant_counts.clone(), choose);
        Ok(downgrade_frame(type_info, read_value, encoded, target)?.bytes)
    }

    /// The number of parts that this build has of each struct and enum in the written type.
    fn known_parts(self) -> Vec<Truncation> {
        let version = self.written_type.find_version(self.written_fingerprint);
        let version = version.expect("`that_wrote` has found it");
        trace_version(self.written_type.walk, Version::clone(&version))
            .definitions
            .into_keys()
            .map(|definition| Truncation { definition, name_count: version.name_count(definition) })
            .collect()
    }
}

/// The plans for one type, by the fingerprint that the older build has written.
pub(super) type Plans = Cache<(Fingerprint, Outermost), Plan>;

/// How the values of one type are written for one older build.
pub(super) struct Plan {
    /// The current version, without the parts that the build is known to lack.
    known: Version,
    /// The enums of which the build may lack variants, outermost first.
    open_enums: Vec<Definition>,
    /// Like `known`, but the open enums have no variants at all. Reading a value with this version
    /// therefore reports the variants that it uses.
    probe: Version,
    /// The greatest [weight](super::combinations) of a version that the build finds soon enough.
    weight_max: usize,
    /// The version to write, by the number of variants that a value needs of each open enum.
    targets: Cache<Vec<usize>, Fingerprint>,
}

impl Plan {
    fn new(type_info: &TypeInfo, known_parts: Vec<Truncation>, outermost: Outermost) -> Plan {
        let known = type_info.current_version().with_truncations(known_parts.iter().copied());

        let Traced { enums, .. } = trace_version(type_info.walk, known.clone());
        let is_known = |definition| known_parts.iter().any(|part| part.definition == definition);
        let open_enums: Vec<Definition> = enums
            .into_iter()
            .skip(usize::from(outermost == Outermost::NeverGrows))
            .filter(|&definition| !is_known(definition) && !is_result(definition))
            .collect();

        let emptied = open_enums.iter().map(|&definition| Truncation { definition, name_count: 0 });
        let probe = known.clone().with_truncations(emptied);
        let weight_max = weight_found_within(&type_info.single_truncations(), SEARCH_LENGTH_MAX);
        Plan { known, open_enums, probe, weight_max, targets: Cache::default() }
    }

    /// Cuts each open enum down to its number in `variant_counts`. In a large type, the build would
    /// not find a version with so many cuts, so the inner enums then stay as they are.
    fn choose_version(&self, type_info: &TypeInfo, variant_counts: &[usize]) -> Fingerprint {
        let mut version = self.known.clone();
        let mut remaining_enums = self.open_enums.clone();
        let mut weight = 1_usize;

        for (&definition, &variant_count) in self.open_enums.iter().zip(variant_counts) {
            // An enum that the value does not use keeps one variant, as it does in the search.
            let name_count = variant_count.max(1) + version.alias_count(definition);
            if name_count >= definition.parts.len() || !remaining_enums.contains(&definition) {
                continue;
            }

            // The search finds a single cut of any weight.
            let new_weight =
                weight.saturating_mul(weight_of(Truncation { definition, name_count }));
            if weight > 1 && new_weight > self.weight_max {
                continue;
            }
            weight = new_weight;
            version = version.with_name_count(definition, name_count);
            remaining_enums = trace_version(type_info.walk, version.clone()).enums;
        }
        type_info.add_version(version)
    }
}

/// Whether this is the standard library's `Result`, which never grows.
fn is_result(definition: Definition) -> bool {
    definition.name == "Result" && definition.parts == ["Ok", "Err"]
}

/// Remembers up to [`CACHE_LENGTH_MAX`] results, each of which takes several analyses of a type.
pub(super) struct Cache<K, V>(Mutex<BTreeMap<K, Arc<V>>>);

impl<K, V> Default for Cache<K, V> {
    fn default() -> Cache<K, V> {
        Cache(Mutex::new(BTreeMap::new()))
    }
}

impl<K: Ord, V> Cache<K, V> {
    /// Returns the value of `key`. If that is missing, it runs `compute` without holding the lock.
    fn get_or_insert(&self, key: K, compute: impl FnOnce() -> V) -> Arc<V> {
        if let Some(value) = lock(&self.0).get(&key) {
            return Arc::clone(value);
        }
        let value = Arc::new(compute());

        let mut values = lock(&self.0);
        if values.len() == CACHE_LENGTH_MAX {
            values.clear();
        }
        values.insert(key, Arc::clone(&value));
        value
    }
}

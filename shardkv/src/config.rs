//! Configurations: which group serves which shard, and which servers make up a group.
//!
//! A configuration is a plain value, and editing it affects no server. To change a running service,
//! query the current configuration, apply one join or one leave, and pass the result to a
//! controller. Each edit raises the number by one, which lets the controller tell whether the
//! result was computed from the configuration that is still current.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::rebalance::rebalance;
use crate::shard::{ConfigNum, Gid, SHARDS, ShardId};

/// The names of a group's servers, by group.
pub type Groups = BTreeMap<Gid, Vec<String>>;

/// Assigns shards to groups. The text form (`Display`, [`FromStr`]) is the course's JSON:
///
/// ```
/// let text = r#"{"Num":1,"Shards":[1,1,1,1,1,1,1,1,1,1,1,1],"Groups":{"1":["xxx"]}}"#;
/// let config: shardkv::ShardConfig = text.parse()?;
/// assert_eq!(config.to_string(), text);
/// # Ok::<(), shardkv::ParseConfigError>(())
/// ```
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct ShardConfig {
    /// Counts the changes since the empty configuration.
    #[serde(rename = "Num")]
    num: ConfigNum,
    /// The group of each shard; [`Gid::NONE`] without groups.
    #[serde(rename = "Shards")]
    shards: [Gid; SHARDS],
    /// All groups, including those without shards.
    #[serde(
        rename = "Groups",
        serialize_with = "serialize_in_text_order",
        deserialize_with = "deserialize_unique_groups"
    )]
    groups: Groups,
    /// Belongs to this value in memory, so it is neither stored nor compared.
    #[serde(skip)]
    edits: Edits,
}

/// The joins and leaves that a configuration has had since it was created or read, which
/// [`ShardConfig::follows`] needs in order to tell what the configuration was computed from.
///
/// After one edit, the number says that: configuration 5 comes from the stored configuration 4.
/// After a second edit, configuration 6 comes from a local 5, which may never have been stored.
#[derive(Clone, Default)]
enum Edits {
    #[default]
    None,
    One,
    Several {
        /// The groups to which the last edit was applied.
        groups_before_last: Groups,
    },
}

// `PartialEq` and `Debug` are written by hand in order to leave `edits` out.
impl PartialEq for ShardConfig {
    fn eq(&self, other: &ShardConfig) -> bool {
        let ShardConfig { num, shards, groups, edits: _ } = self;
        (num, shards, groups) == (&other.num, &other.shards, &other.groups)
    }
}

impl Eq for ShardConfig {}

impl fmt::Debug for ShardConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ShardConfig { num, shards, groups, edits: _ } = self;
        f.debug_struct("ShardConfig")
            .field("num", num)
            .field("shards", shards)
            .field("groups", groups)
            .finish()
    }
}

/// The reason why groups cannot join or leave, or why a configuration cannot replace the current
/// one. Nothing has changed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    #[error("name at least one group")]
    NoGroups,
    #[error("0 cannot be a group's number: choose another one")]
    NotAGroup,
    #[error("group {0} has no servers: name at least one")]
    NoServers(Gid),
    #[error("group {0} has a server without a name")]
    EmptyName(Gid),
    /// The group names a server several times. It would not survive the loss of that server.
    #[error("group {gid} names server {name:?} twice: name each server once")]
    RepeatedServer { gid: Gid, name: String },
    #[error("group {0} has joined already")]
    Present(Gid),
    #[error("group {0} has not joined")]
    Absent(Gid),
    #[error("server {name:?} belongs to group {gid} already: choose another name")]
    NameTaken { name: String, gid: Gid },
    /// The number `new` is higher than `current + 1`, usually because each join and each leave has
    /// raised it.
    #[error(
        "configuration {new} cannot follow configuration {current}: make one change for each join \
         or leave"
    )]
    SkipsNumbers { current: ConfigNum, new: ConfigNum },
    /// A group that has shards keeps none of its servers. Shards move only between groups with
    /// different numbers, so the new servers would not get the data.
    #[error(
        "group {0} would keep none of the servers that have its data: let the new servers join as \
         another group, and then let group {0} leave"
    )]
    ServersReplaced(Gid),
}

impl ShardConfig {
    /// The empty configuration, which has the number 0, no groups, and no assigned shard.
    pub fn new() -> ShardConfig {
        ShardConfig::default()
    }

    /// The number of this configuration, which counts the changes since the empty one.
    pub fn num(&self) -> ConfigNum {
        self.num
    }

    /// The same groups and shards under another number.
    pub(crate) fn renumbered(&self, num: ConfigNum) -> ShardConfig {
        ShardConfig { num, ..self.clone() }
    }

    /// The group of each shard.
    pub fn shards(&self) -> &[Gid; SHARDS] {
        &self.shards
    }

    /// All groups with the names of their servers.
    pub fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The group of this shard; [`Gid::NONE`] if it has none.
    pub fn gid_of(&self, shard: ShardId) -> Gid {
        self.shards.get(shard.get()).copied().unwrap_or(Gid::NONE)
    }

    /// The group that serves this shard and its servers, if it is assigned.
    pub fn group_of(&self, shard: ShardId) -> Option<(Gid, &[String])> {
        let gid = self.gid_of(shard);
        self.groups.get(&gid).map(|names| (gid, names.as_slice()))
    }

    /// Whether a shard is assigned to the group. A group that joined may have none.
    pub fn is_member(&self, gid: Gid) -> bool {
        self.shards.contains(&gid)
    }

    // ---- joins and leaves ----

    /// Adds groups and increases the number of the configuration. No shard moves; for that, see
    /// [`join_balance`](ShardConfig::join_balance).
    ///
    /// # Errors
    /// [`ConfigError`]. The configuration is then unchanged.
    pub fn join(&mut self, joining: Groups) -> Result<(), ConfigError> {
        if joining.is_empty() {
            return Err(ConfigError::NoGroups);
        }

        let mut groups = self.groups.clone();
        for (gid, names) in joining {
            if groups.contains_key(&gid) {
                return Err(ConfigError::Present(gid));
            }
            check_group(&groups, gid, &names)?;
            groups.insert(gid, names);
        }
        self.replace_groups(groups);
        Ok(())
    }

    /// Removes groups and increases the number of the configuration. No shard moves; for that, see
    /// [`leave_balance`](ShardConfig::leave_balance).
    ///
    /// # Errors
    /// [`ConfigError`]. The configuration is then unchanged.
    pub fn leave(&mut self, leaving: &[Gid]) -> Result<(), ConfigError> {
        if leaving.is_empty() {
            return Err(ConfigError::NoGroups);
        }

        let mut groups = self.groups.clone();
        for gid in leaving {
            groups.remove(gid).ok_or(ConfigError::Absent(*gid))?;
        }
        self.replace_groups(groups);
        Ok(())
    }

    /// [`join`](ShardConfig::join), then [`rebalance`](ShardConfig::rebalance).
    ///
    /// # Errors
    /// [`ConfigError`]. The configuration is then unchanged.
    pub fn join_balance(&mut self, joining: Groups) -> Result<(), ConfigError> {
        self.join(joining)?;
        self.rebalance();
        Ok(())
    }

    /// [`leave`](ShardConfig::leave), then [`rebalance`](ShardConfig::rebalance).
    ///
    /// # Errors
    /// [`ConfigError`]. The configuration is then unchanged.
    pub fn leave_balance(&mut self, leaving: &[Gid]) -> Result<(), ConfigError> {
        self.leave(leaving)?;
        self.rebalance();
        Ok(())
    }

    /// Distributes the shards evenly: the numbers of shards of two groups differ by at most one.
    /// Moves as few shards as possible. Ties go to the lowest group number.
    pub fn rebalance(&mut self) {
        rebalance(&mut self.shards, self.groups.keys().copied());
    }

    /// Completes a join or a leave: adopts `groups`, counts the edit, and increases the number.
    fn replace_groups(&mut self, groups: Groups) {
        let groups_before_last = std::mem::replace(&mut self.groups, groups);
        self.edits = match self.edits {
            Edits::None => Edits::One,
            Edits::One | Edits::Several { .. } => Edits::Several { groups_before_last },
        };
        self.num = self.num.next();
    }

    // ---- validation ----

    /// Checks a configuration that was not made by [`join`](ShardConfig::join), for example one
    /// from a text.
    ///
    /// # Errors
    /// [`ConfigError`], which describes the first invalid group.
    pub fn check(&self) -> Result<(), ConfigError> {
        let mut groups = Groups::new();
        for (gid, names) in &self.groups {
            check_group(&groups, *gid, names)?;
            groups.insert(*gid, names.clone());
        }
        Ok(())
    }

    /// Whether this configuration was computed from `current`.
    ///
    /// The number alone does not show that. Two edits of configuration 4 have the number 6, and
    /// would undo the configuration 5 that another controller has made in the meantime.
    pub(crate) fn follows(&self, current: &ShardConfig) -> bool {
        let is_based_on_current = match &self.edits {
            Edits::None | Edits::One => true,
            Edits::Several { groups_before_last } => *groups_before_last == current.groups,
        };
        is_based_on_current && self.num == current.num.next()
    }

    /// Checks that this configuration may replace `current`.
    ///
    /// One that is merely outdated passes, because that is no mistake of the caller, who only has
    /// to compute it again. Use [`follows`](ShardConfig::follows) to detect that case.
    pub(crate) fn check_change_from(&self, current: &ShardConfig) -> Result<(), ConfigError> {
        if self.num > current.num.next() {
            return Err(ConfigError::SkipsNumbers { current: current.num, new: self.num });
        }
        if !self.follows(current) {
            return Ok(());
        }

        for (old_gid, old_servers) in current.groups_with_shards() {
            self.check_servers_keep_gid(old_gid, old_servers)?;
        }
        Ok(())
    }

    /// Checks that this configuration does not separate `old_gid` from the servers that have its
    /// data. Moves are computed from group numbers alone, so the data would not follow.
    fn check_servers_keep_gid(
        &self,
        old_gid: Gid,
        old_servers: &[String],
    ) -> Result<(), ConfigError> {
        for (gid, servers) in self.groups_with_shards() {
            let shared_server = servers.iter().find(|name| old_servers.contains(name));
            if gid == old_gid && shared_server.is_none() {
                return Err(ConfigError::ServersReplaced(gid));
            }
            if gid != old_gid
                && let Some(name) = shared_server
            {
                return Err(ConfigError::NameTaken { name: name.clone(), gid: old_gid });
            }
        }
        Ok(())
    }

    /// The groups that own at least one shard, with the names of their servers.
    fn groups_with_shards(&self) -> impl Iterator<Item = (Gid, &Vec<String>)> {
        let groups = self.groups.iter().map(|(gid, names)| (*gid, names));
        groups.filter(|(gid, _)| self.is_member(*gid))
    }
}

/// Checks that group `gid` with the servers `names` is valid, and shares no server with `others`.
fn check_group(others: &Groups, gid: Gid, names: &[String]) -> Result<(), ConfigError> {
    if gid == Gid::NONE {
        return Err(ConfigError::NotAGroup);
    }
    if names.is_empty() {
        return Err(ConfigError::NoServers(gid));
    }

    for (position, name) in names.iter().enumerate() {
        if name.is_empty() {
            return Err(ConfigError::EmptyName(gid));
        }
        if names[..position].contains(name) {
            return Err(ConfigError::RepeatedServer { gid, name: name.clone() });
        }
        if let Some((&other_gid, _)) = others.iter().find(|(_, servers)| servers.contains(name)) {
            return Err(ConfigError::NameTaken { name: name.clone(), gid: other_gid });
        }
    }
    Ok(())
}

// ---- the text form ----

/// The JSON text.
impl fmt::Display for ShardConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = serde_json::to_string(self).expect("numbers and strings can be JSON");
        f.write_str(&text)
    }
}

/// The reason why a text is not a configuration: it is malformed, or one of its groups is invalid.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ParseConfigError {
    #[error("not a shard configuration: {0}")]
    Json(#[from] serde_json::Error),
    #[error("not a shard configuration: {0}")]
    Config(#[from] ConfigError),
}

impl FromStr for ShardConfig {
    type Err = ParseConfigError;

    fn from_str(text: &str) -> Result<ShardConfig, ParseConfigError> {
        let config: ShardConfig = serde_json::from_str(text)?;
        config.check()?;
        Ok(config)
    }
}

/// Serializes the groups in the order of their numbers as text ("10" before "2"), as the course
/// does.
fn serialize_in_text_order<S: Serializer>(
    groups: &Groups,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let by_text: BTreeMap<String, &Vec<String>> =
        groups.iter().map(|(gid, names)| (gid.to_string(), names)).collect();
    by_text.serialize(serializer)
}

/// Deserializes the groups, and rejects a number that appears twice. An ordinary map would silently
/// keep the last entry.
fn deserialize_unique_groups<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Groups, D::Error> {
    struct UniqueGroups;

    impl<'de> Visitor<'de> for UniqueGroups {
        type Value = Groups;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("groups by number, with the names of their servers")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Groups, A::Error> {
            let mut groups = Groups::new();
            while let Some((gid, names)) = map.next_entry::<Gid, Vec<String>>()? {
                if groups.insert(gid, names).is_some() {
                    return Err(serde::de::Error::custom(format!("group {gid} stands twice")));
                }
            }
            Ok(groups)
        }
    }

    deserializer.deserialize_map(UniqueGroups)
}

//! What a data folder knows: its cluster, its server, and the folders of the other servers.
//!
//! ```text
//!   DIR/identity.json   cluster "kvd", server 3, members 1 2 3
//!                       this folder: 8f21…, start 17
//!                       known:  1 ─▶ folder 03bc…, start 9     2 ─▶ folder 77a0…, start 12
//! ```
//! Raft is safe only if each server continues with the disk that it had, and if all servers count
//! the same members. So a server compares its options with its folder before it starts, and two
//! servers compare their folders before their first call ([`wire::Introduction`]):
//!
//! * **Another cluster.** Each folder has a random number. Two folders with data belong together if
//!   they know a common folder, or come from the same backup.
//! * **An old folder.** Each start has a number and a random one, which the others remember. A
//!   folder that lacks the start that another server remembers is an old copy, or was replaced by
//!   another one. Its server stops. A running server gets a new start each minute in which its data
//!   has changed, so a copy that was made while it ran is recognised, too.
//! * **Other members.** The two servers refuse each other.
//!
//! A folder without data always fits: Raft refills it before the server counts.
//!
//! If the members change while the cluster serves, the file lists them and all former members. Then
//! it counts, and not `--cluster`. A removed server learns its end from the list of another one.
//!
//! # Limits
//! A copy that lacks only the last minute is not recognised. Neither is an old copy if no server
//! that remembers a later start can be reached.

mod members;
mod restore;
mod stored;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::path::{Path, PathBuf};
use std::time::Duration;

use labrt::{Instant, Mutex, Persister};
use raft::SavedHeader;
use raft::consensus::Past;
use serde::{Deserialize, Serialize};
use wire::{Introduction, Verdict};

use crate::config::{Config, for_servers};
use crate::group::{Peer, changes, present};

pub use members::{change_members, join, locate, members};
pub use restore::{Backup, check_end, describe, digest, is_empty, of_older_build, restore};
pub(crate) use restore::{check_place, check_restored};
pub(crate) use stored::Roster;
use stored::{ORIGIN, Start, Stored};

/// The folder does not fit the options. Repeating the start does not help.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unfit(pub String);

/// The server with this id is no longer a member. Repeating the start does not help.
#[derive(Debug, thiserror::Error)]
#[error(
    "server {0} was removed from this cluster, and its id is not used again. To use the machine \
     again, empty the data folder and join with a new id"
)]
pub struct Removed(pub u32);

/// A running server gets a new start after this time, if its data has changed.
const RENEWAL: Duration = Duration::from_secs(60);

/// The error of a server that cannot start: [`Unfit`] if its data is undamaged, but another build
/// or another service has written it.
pub fn cannot_start(error: rsm::Error) -> anyhow::Error {
    use raft::{CorruptState, Error};
    match error {
        rsm::Error::Snapshot(_)
        | rsm::Error::Raft(
            Error::Unreadable(_) | Error::Corrupt(CorruptState::OtherBuild { .. }),
        ) => Unfit(error.to_string()).into(),
        _ => error.into(),
    }
}

/// What servers tell each other. Later builds may add fields.
#[derive(Serialize, Deserialize)]
struct Facts {
    stored: Stored,
    has_data: bool,
    /// Where other servers can reach this one.
    address: Option<String>,
    refusal: Option<String>,
}

pub(crate) struct Identity {
    folder: PathBuf,
    persister: Persister,
    address: Option<String>,
    pub(crate) stored: Mutex<Stored>,
    /// Servers whose folders belong to another cluster.
    strangers: Mutex<BTreeSet<u32>>,
    /// The time of the present start, and the data at that time.
    renewed: Mutex<(Instant, Version)>,
}

/// Changes whenever the disk gets a vote, a term or an entry: the header, and the number of records.
type Version = (Vec<u8>, usize);

fn version(persister: &Persister) -> Version {
    persister.with_header(|header, records| (header.to_vec(), records))
}

fn list(ids: &[u32]) -> String {
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

fn majority(count: usize) -> usize {
    count / 2 + 1
}

/// Whether the disk has something on which other servers may rely. A server that is being refilled
/// does not count yet.
pub fn has_data(persister: &Persister) -> bool {
    persister.with_header(|header, records| match SavedHeader::read(header) {
        Ok(header) => match header.past {
            Past::Member => true,
            Past::Recovering => false,
            Past::Empty | Past::Voted => records > 0 || header.base.index > raft::Index::ZERO,
        },
        Err(_) => true, // damaged
    })
}

fn last_entry(persister: &Persister) -> u64 {
    persister.with_header(|header, records| {
        SavedHeader::read(header).unwrap_or_default().base.index.get() + records as u64
    })
}

impl Identity {
    /// Compares the folder with the options. A new folder gets an identity, and so does one of an
    /// older build.
    ///
    /// # Errors
    /// [`Unfit`] if they do not belong together.
    pub(crate) fn open(
        config: &Config,
        folder: &Path,
        persister: &Persister,
    ) -> anyhow::Result<Identity> {
        let has_data = has_data(persister);
        let ids: Vec<u32> = config.members.keys().copied().collect();
        let mut stored = match Stored::read(folder)? {
            Some(stored) => {
                fits(&stored, config, folder)?;
                stored.check_end(folder, persister)?;
                if stored.has_removed(stored.id) {
                    return Err(Removed(stored.id).into());
                }
                if stored.roster.is_none() && stored.members != ids {
                    let has = format!("the servers {}", list(&stored.members));
                    return Err(other_members(folder, &has, &ids).into());
                }
                stored
            }
            None => {
                let header = SavedHeader::read(&persister.header()).unwrap_or_default();
                let vote = header.voted_for.map_or(0, raft::ServerId::get);
                if vote >= ids.len() {
                    return Err(other_members(folder, "more servers", &ids).into());
                }
                // All folders of older builds have the same origin.
                Stored::new(&config.name, config.id, config.members.keys(), has_data.then_some(0))
            }
        };
        stored.start_again();
        if stored.is_changed {
            raft::begin_era(persister)?;
            stored.is_changed = false;
        }
        stored.write(folder)?;
        let own = config.members.get(&config.id).map(|own| for_servers(own));
        Ok(Identity {
            folder: folder.to_owned(),
            persister: persister.clone(),
            address: own.filter(|address| !address.ends_with(":0")).map(str::to_owned),
            stored: Mutex::new(stored),
            strangers: Mutex::default(),
            renewed: Mutex::new((labrt::now(), version(persister))),
        })
    }

    /// Saves committed members. Returns whether they are new.
    pub(crate) fn follow(&self, peers: &[Peer]) -> bool {
        let mut stored = self.stored.lock();
        // After a restart, the log may not be committed up to the saved change yet.
        let is_old =
            |roster: &Roster| roster.peers == peers || changes(&roster.peers) > changes(peers);
        if stored.roster.as_ref().is_some_and(is_old) {
            return false;
        }
        let first = stored.roster.as_ref().map_or(stored.members.len(), |roster| roster.first);
        let members = present(peers);
        stored.moved.retain(|id, (old, _)| members.get(id) == Some(old));
        stored.members = members.into_keys().collect();
        stored.roster = Some(Roster { first, peers: peers.to_vec() });
        self.save(&stored);
        true
    }

    pub(crate) fn finish(&self, committed: u64) {
        let mut stored = self.stored.lock();
        stored.end = stored.end.max(committed.min(last_entry(&self.persister)));
        self.save(&stored);
    }

    /// On a full disk, the server continues with the file that it has.
    fn save(&self, stored: &Stored) {
        if let Err(problem) = stored.write(&self.folder) {
            log::warn!(target: "server", "{problem:#}");
        }
    }

    /// Gives this server a new start if its data has changed since the last one.
    fn renew(&self) -> bool {
        let present = version(&self.persister);
        let mut renewed = self.renewed.lock();
        let is_same = present == renewed.1;
        *renewed = (labrt::now(), present);
        drop(renewed);
        let mut stored = self.stored.lock();
        let mut next = stored.clone();
        if is_same || !next.start_again() {
            return false;
        }
        let written = next.write(&self.folder);
        if written.is_ok() {
            *stored = next;
        }
        written.is_ok() // if the disk is full, the present start goes on
    }

    /// Judges another server. The error says which of the two does not fit.
    fn compare(
        &self,
        stored: &mut Stored,
        from: u32,
        facts: &Facts,
        is_connected: bool,
    ) -> Result<(), Verdict> {
        let theirs = &facts.stored;
        let refused = |reason: String| Err(Verdict::Refused(reason));
        // This comes first: the list of another cluster says nothing about this server.
        let has_data = has_data(&self.persister);
        if has_data && facts.has_data && !stored.shares_a_folder_with(theirs) {
            let reason = format!(
                "the data folders of server {from} and server {} belong to different clusters",
                stored.id
            );
            let mut strangers = self.strangers.lock();
            strangers.insert(from);
            // Most servers know each other, so the folder of this one is wrong.
            if strangers.len() >= majority(stored.members.len()) {
                return Err(Verdict::Unfit(format!(
                    "{reason}. Keep this folder: it may have the only copy of the data. If the \
                     others have started without their data, stop them, and give them their \
                     folders or use the command `restore` with this one"
                )));
            }
            return refused(reason);
        }
        if theirs.has_removed(stored.id) {
            stored.roster.clone_from(&theirs.roster);
            return Err(Verdict::Unfit(Removed(stored.id).to_string()));
        }
        if stored.has_removed(from) {
            return refused(format!("server {from} was removed from this cluster"));
        }
        match (&stored.roster, &theirs.roster) {
            (None, None) | (Some(_), Some(_)) => {}
            // One of them has missed the changes. It must know its number nevertheless.
            (Some(_), None) if stored.number(from) == theirs.number(from) => {}
            (None, Some(_)) if stored.number(stored.id) == theirs.number(stored.id) => {}
            (Some(_), None) => return refused(missed_changes(from)),
            (None, Some(_)) => return Err(Verdict::Unfit(missed_changes(stored.id))),
        }
        let is_changed = stored.roster.is_some() || theirs.roster.is_some();
        if !is_changed && theirs.members != stored.members {
            return refused(format!(
                "server {from} counts the members {}, and server {} counts {}: give all servers \
                 the same --cluster",
                list(&theirs.members),
                stored.id,
                list(&stored.members)
            ));
        }
        let remembered = theirs.known.get(&stored.id).copied();
        if !stored.continues(has_data, remembered.as_ref()) {
            return Err(Verdict::Unfit(format!(
                "server {from} knows a later start of server {} with another data folder: this \
                 folder is an old copy, or was replaced. Move {} away and start the server with an \
                 empty folder, which the others refill. A machine that was replaced must stay off",
                stored.id,
                self.folder.display()
            )));
        }
        let known = stored.known.get(&from).copied();
        if !theirs.continues(facts.has_data, known.as_ref()) {
            return refused(format!(
                "the data folder of server {from} is an old copy, or was replaced by another one"
            ));
        }
        if is_connected
            && !facts.has_data
            && known.is_some_and(|known| known.folder != theirs.start.folder)
        {
            return refused(format!("another process with the id {from} is connected"));
        }
        if let Some(refusal) = &facts.refusal {
            return refused(format!("refused by server {from}: {refusal}"));
        }
        self.strangers.lock().remove(&from);
        stored.start = stored.start.after(remembered, has_data);
        stored.accepted = stored.start;
        if !has_data {
            for (id, start) in theirs.known.iter().filter(|(id, _)| **id != stored.id) {
                stored.known.entry(*id).or_insert(*start);
            }
        }
        stored.known.insert(from, theirs.start.after(known, facts.has_data));
        Ok(())
    }
}

fn missed_changes(id: u32) -> String {
    format!(
        "the members have changed, and server {id} has started with others: start it with an empty \
         folder and --join"
    )
}

fn other_members(folder: &Path, has: &str, ids: &[u32]) -> Unfit {
    Unfit(format!(
        "{} belongs to a cluster of {has}, and --cluster lists {}. If the members shall change, \
         start this server as before and use `kv member`, or stop all servers and run the command \
         `members` with the new --cluster on each of them. To open a backup, use the command \
         `restore`",
        folder.display(),
        list(ids)
    ))
}

fn fits(stored: &Stored, config: &Config, folder: &Path) -> Result<(), Unfit> {
    let at = folder.display();
    if stored.cluster != config.name {
        return Err(Unfit(format!(
            "{at} belongs to the cluster {:?}, and this server to {:?} (--name): give the server \
             its own folder",
            stored.cluster, config.name
        )));
    }
    if stored.id != config.id {
        return Err(Unfit(format!(
            "{at} belongs to server {}, and this is server {} (--id): give the server its own \
             folder. To start all servers from a copy of one folder, or to open a backup, use the \
             command `restore`",
            stored.id, config.id
        )));
    }
    Ok(())
}

impl Introduction for Identity {
    fn facts(&self, _: u32, refusal: Option<&str>) -> Vec<u8> {
        let facts = Facts {
            stored: self.stored.lock().clone(),
            has_data: has_data(&self.persister),
            address: self.address.clone(),
            refusal: refusal.map(str::to_owned),
        };
        serde_json::to_vec(&facts).unwrap_or_default()
    }

    fn judge(&self, from: u32, facts: &[u8], is_connected: bool) -> Verdict {
        let facts: Facts = match serde_json::from_slice(facts) {
            Ok(facts) => facts,
            Err(problem) => {
                return Verdict::Refused(format!("the facts of server {from}: {problem}"));
            }
        };
        let mut stored = self.stored.lock();
        let before = stored.clone();
        let compared = self.compare(&mut stored, from, &facts, is_connected);
        if *stored != before {
            self.save(&stored);
        }
        compared.map_or_else(|verdict| verdict, |()| Verdict::Fits { address: facts.address })
    }

    fn has_changed(&self) -> bool {
        self.renewed.lock().0.elapsed() >= RENEWAL && self.renew()
    }

    fn is_missing(&self) {
        let mut stored = self.stored.lock();
        if let Entry::Vacant(place) = stored.known.entry(ORIGIN) {
            place.insert(Start::default());
            self.save(&stored);
        }
    }
}

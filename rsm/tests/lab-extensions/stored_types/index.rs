//! The index of docs/reference/stored-types.md, which no snapshot stores.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use rsm::StateMachine;
use serde::{Deserialize, Serialize};

use super::{FULL_LOG, Snapshots, start};
use crate::seeds::for_seeds;
use crate::support::new_disk;

#[derive(Default, Serialize, Deserialize)]
struct Guests {
    /// In their order of arrival. No name occurs twice.
    names: Vec<String>,
    /// The position of each name. A restore empties it, and its next use rebuilds it.
    #[serde(skip)]
    positions: OnceLock<BTreeMap<String, usize>>,
}

impl Guests {
    fn position_of(&self, name: &str) -> Option<usize> {
        let rebuild = || self.names.iter().cloned().zip(0..).collect();
        self.positions.get_or_init(rebuild).get(name).copied()
    }

    fn add(&mut self, name: String) {
        if let Some(positions) = self.positions.get_mut() {
            positions.insert(name.clone(), self.names.len());
        }
        self.names.push(name);
    }
}

impl StateMachine for Guests {
    /// A guest who arrives, or has arrived before.
    type Request = String;
    /// The guest's position.
    type Reply = usize;

    fn do_op(&mut self, name: String) -> usize {
        self.position_of(&name).unwrap_or_else(|| {
            self.add(name);
            self.names.len() - 1
        })
    }
}

#[test]
fn a_skipped_index_is_rebuilt_after_a_restore() {
    for_seeds(1, |_| {
        let disk = new_disk();

        // In the second run, a server that had lost its index would take each guest for a new one.
        for _run in 0..2 {
            let rsm = start(&disk, Snapshots::On, Guests::default()).unwrap();
            for position in 0..FULL_LOG as usize {
                assert_eq!(rsm.submit(format!("guest {position}")), Ok(position));
            }
            assert!(disk.snapshot_size() > 0);
            rsm.kill();
        }
    });
}

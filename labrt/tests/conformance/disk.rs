//! The disk, through the course's API and through incremental writes.
//!
//! A disk holds a header, a list of records and a snapshot. The course's API calls the first two,
//! joined together, the Raft state. [`on_both`] runs each test on threads and in the simulator.

use std::sync::Arc;

use labrt::{Content, Medium, Persister, StoredSnapshot, TornWrite, Write, WriteError};

use crate::{in_sim, join_all, ms, on_both};

/// Arguments of [`Persister::fail_write`], which counts writes from 1. A plan for no write cancels
/// the earlier plan.
const NO_WRITE: u64 = 0;
const NEXT_WRITE: u64 = 1;

fn record(text: &str) -> Arc<[u8]> {
    text.as_bytes().into()
}

/// A write that only appends these records.
fn append(texts: &[&str]) -> Write {
    let append = texts.iter().map(|text| text.as_bytes().into()).collect();
    Write { append, ..Write::default() }
}

// ---- what a write changes ----------------------------------------------------------------------

#[test]
fn save_and_read_through_the_course_api() {
    on_both(|| {
        let disk = Persister::new();
        assert_eq!((disk.read_raft_state(), disk.read_snapshot()), (vec![], vec![]));

        disk.save(vec![1, 2, 3], Some(vec![9; 10])).unwrap();
        assert_eq!(disk.read_raft_state(), [1, 2, 3]);
        assert_eq!(disk.read_snapshot(), [9; 10]);
        assert_eq!((disk.raft_state_size(), disk.snapshot_size()), (3, 10));

        disk.save(vec![4], None).unwrap();
        assert_eq!(disk.read_raft_state(), [4]);
        assert_eq!((disk.raft_state_size(), disk.snapshot_size()), (1, 0));
        assert!(disk.read_snapshot().is_empty());
    });
}

/// The parts of a write are applied in the order of its fields: replace the header, cut the end of
/// the log, trim its beginning, append records, replace the snapshot.
#[test]
fn a_write_changes_what_it_names_in_order() {
    on_both(|| {
        let disk = Persister::new();
        disk.write(Write { header: Some(b"H1".to_vec()), ..append(&["aa", "b", "ccc"]) }).unwrap();
        assert_eq!(disk.read_raft_state(), b"H1aabccc");
        assert_eq!(disk.record_count(), 3);
        assert_eq!(disk.raft_state_size(), "H1aabccc".len());

        // Keeping two records removes "ccc", and dropping one then removes "aa".
        let snapshot = StoredSnapshot { meta: vec![7], data: b"state".to_vec().into() };
        disk.write(Write {
            header: Some(b"H".to_vec()),
            keep_records: Some(2),
            drop_front: 1,
            snapshot: Some(snapshot.clone()),
            ..append(&["dd"])
        })
        .unwrap();

        assert_eq!(disk.read_raft_state(), b"Hbdd");
        assert_eq!(disk.raft_state_size(), disk.read_raft_state().len());
        assert_eq!(disk.header(), b"H");
        assert_eq!(disk.with_header(|header, records| (header.len(), records)), (1, 2));
        assert_eq!(disk.records(), [record("b"), record("dd")]);
        assert_eq!(disk.stored_snapshot(), Some(snapshot));
        assert_eq!(disk.read_snapshot(), b"state");
        assert_eq!(disk.snapshot_size(), "state".len());

        // An empty write changes nothing.
        disk.write(Write::default()).unwrap();
        assert_eq!(disk.read_raft_state(), b"Hbdd");
    });
}

#[test]
fn cutting_and_trimming_more_than_there_is_empties_the_disk() {
    on_both(|| {
        let disk = Persister::new();
        disk.write(append(&["a", "b"])).unwrap();
        disk.write(Write { keep_records: Some(9), drop_front: 9, ..Write::default() }).unwrap();
        assert_eq!((disk.record_count(), disk.raft_state_size()), (0, 0));
    });
}

#[test]
fn a_course_save_replaces_header_and_records() {
    on_both(|| {
        let disk = Persister::new();
        disk.write(append(&["abc"])).unwrap();
        disk.save(b"xy".to_vec(), None).unwrap();
        assert_eq!((disk.record_count(), disk.raft_state_size()), (0, 2));
        assert_eq!(disk.header(), b"xy");
    });
}

// ---- copies ------------------------------------------------------------------------------------

#[test]
fn a_clone_is_the_same_disk_and_a_copy_is_another() {
    on_both(|| {
        let disk = Persister::new();
        disk.save(vec![1], Some(vec![1])).unwrap();
        let same = disk.clone();
        let other = disk.copy();

        disk.save(vec![2, 2], None).unwrap();
        assert_eq!(same.read_raft_state(), [2, 2]);
        assert_eq!((other.read_raft_state(), other.read_snapshot()), (vec![1], vec![1]));
    });
}

/// The size of each header, snapshot and record that [`keep_writing`] writes.
const PART_SIZE: usize = 4;

/// In each round, saves a header and a snapshot with the same new bytes, and appends one record.
fn keep_writing(disk: &Persister) {
    // On threads, it takes many writes for one of them to overlap with a copy.
    let rounds = if labrt::is_simulated() { 40 } else { 50_000 };
    for byte in (0..=u8::MAX).cycle().take(rounds) {
        let part = vec![byte; PART_SIZE];
        disk.save(part.clone(), Some(part.clone())).unwrap();
        disk.write(Write { append: vec![part.into()], ..Write::default() }).unwrap();
    }
}

/// Readers see the disk before or after a write, never in the middle of one.
#[test]
fn writes_are_atomic() {
    on_both(|| {
        let disk = Persister::new();
        let writer = disk.clone();
        let task = labrt::spawn(move || keep_writing(&writer));

        while !task.is_finished() {
            let copy = disk.copy();
            let state = copy.read_raft_state();
            let snapshot = copy.read_snapshot();

            // The state is empty, a header, or a header and one record.
            assert!([0, PART_SIZE, 2 * PART_SIZE].contains(&state.len()));
            let header = &state[..state.len().min(PART_SIZE)];
            assert_eq!(header, snapshot, "state and snapshot of one write");
            labrt::yield_now();
        }
        task.join().unwrap();
    });
}

/// A medium (the storage behind a disk) that returns its snapshot 10 ms after it has read it.
#[derive(Default)]
struct SlowToRead(labrt::Mutex<Option<StoredSnapshot>>);

impl Medium for SlowToRead {
    fn write(&self, write: &Write) -> Result<(), WriteError> {
        self.0.lock().clone_from(&write.snapshot);
        Ok(())
    }

    fn can_read(&self) -> bool {
        true
    }

    fn read_snapshot(&self) -> Option<StoredSnapshot> {
        let snapshot = self.0.lock().clone();
        labrt::sleep(ms(10));
        snapshot
    }
}

/// Once a disk has released its snapshot from memory, a copy must read it from the medium. A save
/// during that read must not give the copy the state of one save and the snapshot of another.
#[test]
fn a_copy_with_a_released_snapshot_is_consistent() {
    on_both(|| {
        let disk = Persister::on(Box::<SlowToRead>::default(), Content::default());
        disk.save(vec![1], Some(vec![1])).unwrap();
        assert!(disk.release_snapshot());

        let writer = disk.clone();
        let task = labrt::spawn(move || {
            labrt::sleep(ms(2));
            writer.save(vec![2], Some(vec![2])).unwrap();
        });

        let copy = disk.copy();
        assert_eq!(copy.read_raft_state(), copy.read_snapshot());
        task.join().unwrap();
    });
}

// ---- failed writes -----------------------------------------------------------------------------

/// After an error the content of the disk is unknown, so the disk accepts no more writes.
#[test]
fn a_failed_write_poisons_the_disk() {
    on_both(|| {
        for (surviving, expected) in [
            (TornWrite::Nothing, vec![record("a")]),
            // 500 thousandths are the first two of the four appended bytes.
            (TornWrite::Part(500), vec![record("a"), record("bb")]),
            (TornWrite::Everything, vec![record("a"), record("bb"), record("cc")]),
        ] {
            let disk = Persister::new();
            disk.fail_write(NEXT_WRITE + 1, WriteError::NoSpace, surviving);
            assert_eq!(disk.write(append(&["a"])), Ok(()));
            assert_eq!(disk.failure(), None);

            // The second write fails, and leaves the planned part behind.
            assert_eq!(disk.write(append(&["bb", "cc"])), Err(WriteError::NoSpace));
            assert_eq!(disk.records(), expected);

            // All later writes fail too, and it is too late to cancel the fault.
            assert_eq!(disk.write(append(&["d"])), Err(WriteError::NoSpace));
            assert_eq!(disk.save(Vec::new(), None), Err(WriteError::NoSpace));
            disk.fail_write(NO_WRITE, WriteError::Io, TornWrite::Nothing);
            assert_eq!(disk.failure(), Some(WriteError::NoSpace));

            // The content can still be read, and a copy of it is a healthy disk.
            assert_eq!(disk.records(), expected);
            assert_eq!(disk.copy().write(Write::default()), Ok(()));
        }
    });
}

#[test]
fn a_cancelled_failure_does_not_happen() {
    on_both(|| {
        let disk = Persister::new();
        disk.fail_write(NEXT_WRITE, WriteError::Io, TornWrite::Nothing);
        disk.fail_write(NO_WRITE, WriteError::Io, TornWrite::Nothing);
        assert_eq!(disk.write(Write::default()), Ok(()));
    });
}

// ---- ownership ---------------------------------------------------------------------------------

#[test]
fn only_the_newest_owner_and_the_program_can_write() {
    on_both(|| {
        let disk = Persister::new();
        let first = disk.take_over(0);
        first.write(append(&["first"])).unwrap();

        let second = disk.take_over(0);
        assert_eq!(first.write(append(&["replaced"])), Err(WriteError::FormerOwner));
        second.write(append(&["second"])).unwrap();

        assert!(second.release());
        assert!(!second.release(), "it has released the disk already");
        assert_eq!(second.write(append(&["released"])), Err(WriteError::FormerOwner));
        disk.write(append(&["program"])).unwrap();
        assert_eq!(disk.records(), ["first", "second", "program"].map(record));
    });
}

/// A medium whose writes take 10 ms.
struct SlowMedium;

impl Medium for SlowMedium {
    fn write(&self, _: &Write) -> Result<(), WriteError> {
        labrt::sleep(ms(10));
        Ok(())
    }
}

/// The second write has passed the first check of the owner, and waits for the first write.
#[test]
fn a_write_that_waits_for_the_medium_fails_if_its_owner_stops_meanwhile() {
    in_sim(|| {
        let disk = Persister::on(Box::new(SlowMedium), Content::default());
        let owner = disk.take_over(0);
        let begin_write = |text| {
            let owner = owner.clone();
            let write = labrt::spawn(move || owner.write(append(&[text])));
            labrt::sleep(ms(1));
            write
        };
        let writes = vec![begin_write("begun"), begin_write("waiting")];

        owner.release();
        assert_eq!(join_all(writes), [Ok(()), Err(WriteError::FormerOwner)]);
        assert_eq!(disk.records(), [record("begun")]);
    });
}

/// An owner may ask only after its successor has started, and one that has released the disk has
/// nothing left to stop.
#[test]
fn an_owner_hears_of_its_replacement_unless_it_has_released_the_disk() {
    on_both(|| {
        let disk = Persister::new();
        let (reports, replaced) = labrt::channel::unbounded();
        let watch = |owner: &Persister, name: &'static str| {
            let reports = reports.clone();
            owner.when_replaced(move || reports.send(name).unwrap());
        };

        watch(&disk.take_over(0), "early");
        let late = disk.take_over(0);
        let released = disk.take_over(0);
        watch(&late, "late");
        watch(&released, "released");
        released.release();
        disk.take_over(0);

        let names = [(); 3].map(|()| replaced.try_recv().ok());
        assert_eq!(names, [Some("early"), Some("late"), None]);
    });
}

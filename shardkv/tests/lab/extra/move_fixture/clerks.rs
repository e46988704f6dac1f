//! Reads and writes before, during and after a move.
//!
//! Nothing here remembers what a key should hold. Every written value is unique, and the fixture's
//! checker, the *witness*, compares each answer with the earlier ones, so reading a key is enough
//! to check it. A *write* is a Get for the version, followed by a Put that is retried until it has
//! taken effect.
//!
//! Every operation runs on a task of its own, so that one that hangs fails the test with a report.
//!
//! Tests mostly use the first key of a shard, its *main key*.

use std::fmt;
use std::sync::atomic::Ordering;

use kvapi::{Error, Version};
use tester::kv::TestClerk;

use super::{
    GIDS, MOVING_SHARD, MoveFixture, REQUEST_TIME, Running, SECOND_SHARD, main_key, nth_key,
    staying_shard,
};

/// The moving shard has its main key, and three more for Puts that are held at the same time.
const MOVING_KEYS: usize = 4;

/// The two operations of a clerk, for tests that try both.
#[derive(Clone, Copy, PartialEq)]
pub enum Method {
    Get,
    Put,
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Method::Get => "Get",
            Method::Put => "Put",
        })
    }
}

/// Two clerks that are prepared before a move, and reach the former owner after it.
pub struct Stragglers {
    /// An idle clerk that has cached the owner of the moving shard.
    pub reader: TestClerk,
    /// A Put that is held on its way to that owner.
    pub put: Running<()>,
}

/// Operations on the moving shard that may have to wait until a stopped change has finished.
#[must_use = "wait for the operations once the change has finished"]
pub struct PendingOperations {
    write: Running<()>,
    /// Started only if the write did not have to wait.
    read: Option<Running<Version>>,
}

impl PendingOperations {
    /// Waits for the operations, which nothing may block any longer.
    pub fn finish(self, fixture: &MoveFixture) {
        fixture.wait_for(self.write);
        if let Some(read) = self.read {
            fixture.wait_for(read);
        }
    }
}

impl MoveFixture {
    // ---- single operations ----

    /// Starts a Get, whose result is the key's version.
    pub fn start_read(&self, clerk: &TestClerk, key: &str) -> Running<Version> {
        let key = key.to_owned();
        self.start_operation(clerk, move |fixture, clerk| fixture.get_version(clerk, &key))
    }

    /// Reads a key, and returns its version.
    pub fn read(&self, clerk: &TestClerk, key: &str) -> Version {
        self.wait_for(self.start_read(clerk, key))
    }

    /// Starts to write a new value. No other clerk may write the key meanwhile.
    pub fn start_write(&self, clerk: &TestClerk, key: &str) -> Running<()> {
        let key = key.to_owned();
        self.start_operation(clerk, move |fixture, clerk| {
            let version = fixture.get_version(clerk, &key);
            fixture.put_new_value(clerk, &key, version);
        })
    }

    /// Writes a new value, and waits until it has taken effect.
    pub fn write(&self, clerk: &TestClerk, key: &str) {
        self.wait_for(self.start_write(clerk, key));
    }

    // ---- before a move ----

    /// Writes each key twice, so that a move which resets versions to 1 is noticed.
    pub(super) fn write_initial_data(&self) {
        let clerk = self.make_clerk();
        for key in all_keys() {
            self.write(&clerk, &key);
            self.write(&clerk, &key);
        }
    }

    /// A new clerk that has found the present owner of the moving shard, and its leader.
    pub fn make_informed_clerk(&self) -> TestClerk {
        let clerk = self.make_clerk();
        self.read(&clerk, &main_key(MOVING_SHARD));
        clerk
    }

    /// Starts a Put to the moving shard, and holds it at its clerk's proxy on its way to the
    /// owner's leader. It avoids the main key, which other clerks write in the meantime.
    pub fn hold_put(&self) -> Running<()> {
        let [put] = self.hold_puts();
        put
    }

    /// Like [`hold_put`](Self::hold_put), for up to three Puts with a key and a clerk each.
    pub fn hold_puts<const COUNT: usize>(&self) -> [Running<()>; COUNT] {
        std::array::from_fn(|index| self.hold_put_of(nth_key(MOVING_SHARD, 1 + index)))
    }

    /// Reads the key's version with a new clerk, and holds the Put that follows.
    fn hold_put_of(&self, key: String) -> Running<()> {
        let clerk = self.make_clerk();
        let version = self.read(&clerk, &key);

        self.proxy_of(&clerk).close_at_next_call_to(self.leaders());
        let put = self.start_operation(&clerk, move |fixture, clerk| {
            fixture.put_new_value(clerk, &key, version);
        });
        put.run_to_stop()
    }

    /// Prepares the clerks for [`check_data_and_stragglers`](Self::check_data_and_stragglers).
    pub fn prepare_stragglers(&self) -> Stragglers {
        Stragglers { reader: self.make_informed_clerk(), put: self.hold_put() }
    }

    // ---- during a move ----

    /// Writes to the shard that stays in each of these groups. No change may block that.
    pub fn write_staying_shards(&self, gids: &[u64]) {
        let clerk = self.make_clerk();
        for &gid in gids {
            self.write(&clerk, &main_key(staying_shard(gid)));
        }
    }

    /// Lets `writer` write to the moving shard while a change is stopped. If that succeeds,
    /// `reader` reads the key, and must not get the old value from the other group.
    pub fn use_moving_shard(&self, writer: &TestClerk, reader: &TestClerk) -> PendingOperations {
        let key = main_key(MOVING_SHARD);
        let write = self.start_write(writer, &key);
        write.run_for(REQUEST_TIME);
        if !write.has_returned() {
            return PendingOperations { write, read: None };
        }

        let read = self.start_read(reader, &key);
        read.run_for(REQUEST_TIME);
        PendingOperations { write, read: Some(read) }
    }

    // ---- after a move ----

    /// Reads all keys with a new clerk. Then writes the main key of the moving shard, which makes
    /// every earlier copy of that shard stale. No change may be in progress.
    pub fn check_data(&self) {
        self.wait_for(self.start_operation(&self.make_clerk(), |fixture, clerk| {
            let keys = all_keys();
            let versions: Vec<_> = keys.iter().map(|key| fixture.get_version(clerk, key)).collect();
            // `all_keys` lists the main key of the moving shard first.
            fixture.put_new_value(clerk, &keys[0], versions[0]);
        }));
    }

    /// A cheaper check for tests with many cases, which call [`check_data`](Self::check_data) only
    /// at their end. Writes the main keys of the two shards that move.
    pub fn check_moved_shards(&self) {
        let clerk = self.make_clerk();
        self.write(&clerk, &main_key(MOVING_SHARD));
        self.write(&clerk, &main_key(SECOND_SHARD));
    }

    /// Like [`check_data`](Self::check_data), and also checks that a former owner serves nobody:
    /// the reader must see the latest value, and the released Put must end up at the present owner.
    pub fn check_data_and_stragglers(&self, Stragglers { reader, put }: Stragglers) {
        self.check_data();
        self.read(&reader, &main_key(MOVING_SHARD));
        put.proxy.open();
        self.wait_for(put);
        self.check_data();
    }

    // ---- on the task of an operation ----

    /// Runs `body` on a new task, with handles to this fixture and to `clerk`.
    fn start_operation<T: Send + 'static>(
        &self,
        clerk: &TestClerk,
        body: impl FnOnce(&MoveFixture, &TestClerk) -> T + Send + 'static,
    ) -> Running<T> {
        let proxy = self.proxy_of(clerk);
        let fixture = self.clone();
        let clerk = clerk.clone();
        Running::new(proxy, tester::spawn(move || body(&fixture, &clerk)))
    }

    /// Gets the version of a key, which is 0 if the key is absent.
    fn get_version(&self, clerk: &TestClerk, key: &str) -> Version {
        match self.kv.get(clerk, key) {
            Ok((_, version)) => version,
            Err(Error::NoKey) => Version::ZERO,
            Err(error) => self.fail_for_giving_up(&format!("Get({key})"), error),
        }
    }

    /// Puts a new value into a key that is at `version`, and retries until a Put has taken effect.
    fn put_new_value(&self, clerk: &TestClerk, key: &str, version: Version) {
        let put = format!("Put({key}, version {version})");
        loop {
            let value = format!("v{}", self.next_value.fetch_add(1, Ordering::Relaxed));
            match self.kv.put(clerk, key, &value, version) {
                Ok(()) => return,
                // Nobody else writes the key, so a higher version is the work of this Put.
                Err(Error::Maybe) if self.get_version(clerk, key) > version => return,
                Err(Error::Maybe) => {}
                Err(error @ (Error::Version | Error::NoKey)) => {
                    // The witness names a more specific rule if this Get shows another version.
                    let actual = self.get_version(clerk, key);
                    let observed =
                        format!("{put} returned {error}, and the key has version {actual}");
                    self.witness.fail("a Put of the present version is accepted", observed)
                }
                Err(error) => self.fail_for_giving_up(&put, error),
            }
        }
    }

    /// Fails the test for an error that the clerk should have handled, such as `WrongGroup`.
    fn fail_for_giving_up(&self, operation: &str, error: Error) -> ! {
        let observed = format!("{operation} returned {error}");
        self.witness.fail_not_safety("a clerk asks until it has an answer", observed)
    }
}

/// The keys of the moving shard, beginning with its main key, and one of each other shard in use.
fn all_keys() -> Vec<String> {
    let moving_keys = (0..MOVING_KEYS).map(|nth| nth_key(MOVING_SHARD, nth));
    let other_shards = [SECOND_SHARD].into_iter().chain(GIDS.map(staying_shard));
    moving_keys.chain(other_shards.map(main_key)).collect()
}

//! Scenarios for cases that random workloads hardly reach: Puts that must be rejected, and a
//! snapshot without keys. The version that a Put names is the length of the value that it expects.
//!
//! The clerks `a`, `b` and so on are those that the report calls A, B and so on. `begin_story`
//! returns a new key with the value "a", and `start_write(key, "a", 'b', limit)` begins to turn it
//! into "ab". The `note` methods only record steps for the report. Pauses assume a heartbeat about
//! every 100 ms.

use kvapi::Error;
use labrpc::LinkFaults;

use super::calls::Clerk;
use super::story::Hint;
use super::{ANSWER_TIME, Filler, Scenarios, cut_requests, sleep_ms};

impl Scenarios {
    /// Puts of the versioned service that must fail: one for an absent key, versions that are off
    /// by one, also as a clerk's first Put, and retries whose version another clerk has used, for
    /// another value or the same.
    ///
    /// This catches a clerk that repeats a rejected Put for ever, one that takes a first request
    /// for a retry, and one that takes a rejected retry for a success because of what the key
    /// holds.
    pub fn reject_puts(&mut self) {
        let [a, _, c, d, _] = self.clerks.clone();
        let key = self.begin_story(&a);
        let absent = self.new_key();

        // These clerks find the leader with a Get, one of which fails.
        for (clerk, first_key) in [(&c, &key), (&d, &absent)] {
            let _ = clerk.read(first_key, ANSWER_TIME);
            self.check_rejected(clerk.start_write(&key, "", 'b', ANSWER_TIME), Error::Version, "a");
        }

        // The key is absent, or the version is one too low or too high.
        self.check_rejected(a.start_write(&absent, "a", 'b', ANSWER_TIME), Error::NoKey, "");
        for before in ["", "aa"] {
            self.check_rejected(a.start_write(&key, before, 'b', ANSWER_TIME), Error::Version, "a");
        }

        // B takes A's version, first for another value than A's and then for the same.
        for letter in ['c', 'b'] {
            self.reject_a_retry(&a, letter);
        }
    }

    /// While the requests of A's Put are lost, B uses the same version to add `letter`.
    fn reject_a_retry(&mut self, a: &Clerk, letter: char) {
        let key = self.begin_story(a);
        a.client().set_links_to(&self.group, &cut_requests());
        let write = a.start_write(&key, "a", 'b', ANSWER_TIME);
        let text = format!("{} calls {}; its requests are lost", write.caller, write.call);
        self.note(&write.caller, text);
        sleep_ms(150); // A's first request is lost in this time

        self.write_as_observer(&key, "a", letter, "uses that version for");

        a.client().set_links_to(&self.group, &LinkFaults::default());
        let present = format!("a{letter}");
        self.check_rejected(write, Error::Version, &present);
        // The retry is over, so this Put is rejected at its first request.
        self.check_rejected(a.start_write(&key, "", 'b', ANSWER_TIME), Error::Version, &present);
    }

    /// Gets alone fill the logs of a new group, whose limit is `limit` bytes, and all servers
    /// restart.
    ///
    /// This catches a snapshot format that needs at least one key.
    pub fn restart_with_an_empty_state(&mut self, limit: usize) {
        self.fill_log(limit, Filler::Reads);
        self.restart("all servers restart, after Gets that exceed the log's limit");
        for key in [self.new_key(), String::new()] {
            let write = self.clerks[0].start_write(&key, "", 'a', ANSWER_TIME);
            let hint = "what does `restore` make of a snapshot without keys?";
            self.check_write(write, "a", Hint::Server(hint));
        }
    }
}

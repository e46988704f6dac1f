//! Part 4B: a Put whose first copy takes effect at one server, and whose second copy is rejected by
//! another one.

use std::time::Duration;

use kvapi::{Clerk as _, Error, Version};
use labrpc::LinkFaults;
use tester::{fatal, lab_test};

use crate::harness::Servers;

/// The leader replicates a Put, but hears no reply. The other servers elect a new leader, which
/// commits the Put. The clerk gets `WrongLeader` from the old one, or no answer in time.
#[test]
fn a_put_outlives_its_leader_4b() {
    lab_test!(|| {
        let (h, running) = Servers::new(3).set_up_versioned("Test: a repeated Put (4B)", false);
        let (ck, group) = (h.make_clerk(), h.cluster().group(0));
        let mut version = Version::ZERO;
        // How long the leader goes on without replies, in ms: a clerk may give up meanwhile.
        for deaf in [150, 150, 3000] {
            labrt::sleep(Duration::from_secs(1));
            // Also finds the leader. No other client writes, so ErrMaybe means that it took effect.
            let _ = ck.put("k", "old", version);
            version = version.next();
            let leader = running.leader();
            let set_links = |faults: LinkFaults| {
                (0..3).for_each(|other| group.set_link(leader, other, faults.clone()));
            };
            set_links(LinkFaults { cut_replies: true, ..LinkFaults::default() });
            let (writer, deadline) = (ck.clone(), labrt::now() + Duration::from_secs(30));
            let put = tester::spawn(move || writer.put_until(deadline, "k", "new", version));
            labrt::sleep(Duration::from_millis(deaf));
            set_links(LinkFaults { cut_requests: true, ..LinkFaults::default() });
            let outcome = tester::kv::KvHarness::join(put);
            set_links(LinkFaults::default());
            let found = ck.get_until(deadline, "k");
            match outcome {
                Ok(()) | Err(Error::Maybe) => {}
                Err(Error::Version) => fatal!(
                    "a Put that returns ErrVersion has no effect: Put(k, new, version {version}) \
                     returns it after a change of the leader, and Get(k) then returns {found:?}\n\
                     hint: its first copy went to S{leader}. Must the result be ErrMaybe?"
                ),
                Err(error) => fatal!("Put(k, new, version {version}) gave {error}"),
            }
            version = version.next();
            assert_eq!(found, Ok(("new".to_owned(), version)), "Get(k) after the Put");
        }
        h.cleanup();
    });
}

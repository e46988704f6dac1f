//! The scene behind the README's timeline. It is no experiment, and runs only the correct code.

use crate::person::Person;
use crate::stage::{Service, ms, play};
use crate::story::EXAMPLE;

#[test]
fn readme() {
    play(Service::Store, |stage, _, _| {
        let example = std::env::var(EXAMPLE).expect("the program sets it");
        let (key, value, [old, new]): (String, String, [usize; 2]) =
            serde_json::from_str(&example).expect("the program writes it");
        let clerk = Person::new(stage, "The clerk").with_key(&key);

        stage.elect(old);
        stage.pass_heartbeat();
        clerk.put(old, &value, 0);

        stage.crash(old);
        labrt::sleep(ms(240)); // the rest of the shortest election timeout
        stage.elect(new);
        stage.pass_heartbeat();
        clerk.with_versions().get(new);
    });
}

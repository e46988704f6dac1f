//! `Upgrade` activates a version that the service does not know, which must leave its steps alone.

use std::ops::RangeInclusive;

use porcupine::{Model, Step};
use rsm::exactly_once::Service;
use serde::{Deserialize, Serialize};
use service_tester::Upgrade;

use crate::support::{assert_fails, assert_passes};

/// Replies whether the behaviour of version 1 is switched on.
#[derive(Default, PartialEq, Serialize, Deserialize)]
struct Switch {
    /// The mistake: every later version switches the behaviour off again.
    assigns_condition: bool,
    is_on: bool,
}

impl rsm::StateMachine for Switch {
    type Request = ();
    type Reply = bool;

    const VERSION: u32 = 1;

    fn upgraded(&mut self, versions: RangeInclusive<u32>) {
        if self.assigns_condition {
            self.is_on = versions.contains(&1);
        } else if versions.contains(&1) {
            self.is_on = true;
        }
    }

    fn do_op(&mut self, (): ()) -> bool {
        self.is_on
    }
}

impl Service for Switch {
    const NAME: &'static str = "Switch";
}

struct AlwaysOn;

impl Model for AlwaysOn {
    type State = ();
    type Input = ();
    type Output = bool;

    fn init(&self) {}

    fn step(&self, (): &(), (): &(), is_on: Option<&bool>) -> Step<()> {
        if is_on == Some(&false) { Step::Illegal } else { Step::To(()) }
    }
}

fn upgrade(assigns_condition: bool) {
    let machine = move || Switch { assigns_condition, is_on: false };
    Upgrade::plain(machine, AlwaysOn, || ()).complete();
}

#[test]
fn a_step_that_a_later_version_undoes_fails_the_test() {
    assert_passes(|| upgrade(false));
    assert_fails("linearizable", || upgrade(true));
}

//! An online check can listen to a [`Recorder`], which collects the calls of real threads.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use porcupine::event_history::{Event, EventKind};
use porcupine::models::register::{Input, Output, Register};
use porcupine::{Client, Heard, Online, Options, Recorder, Verdict, check_operations};

/// Passes what a recorder has heard to an online check.
fn forward(online: &mut Online<Register>, heard: Heard<'_, Input, Output>) {
    let result = match heard {
        Heard::Event(Event { client, id, kind }) => match kind {
            EventKind::Call(input) => online.call(client, id, input.clone()),
            EventKind::Return(output) => online.returned(client, id, output.clone()),
        },
        Heard::Unknown { client, id } => online.unknown(client, id),
        Heard::DidNotHappen { client, id } => online.did_not_happen(client, id),
    };
    result.unwrap();
}

/// Uses a correct register with every kind of outcome. Each value adds two operations to the
/// history.
fn run_client(mut client: Client<Input, Output>, object: &AtomicI64, values: Range<i64>) {
    for value in values {
        let write = client.call(Input::Write(value));
        object.store(value, Ordering::SeqCst);
        let times_out = value % 10 == 8;
        if times_out {
            write.unknown();
        } else {
            write.returned(Output::Done);
        }

        let read = client.call(Input::Read);
        read.returned(Output::Value(Some(object.load(Ordering::SeqCst))));

        client.call(Input::Write(-1)).did_not_happen();
    }
}

/// A check that listens to a recorder finds a violation while the test is still running.
#[test]
#[expect(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "a recorder is for real threads"
)]
fn a_recorder_feeds_the_check() {
    use std::sync::{Arc, Mutex};
    const THREADS: i64 = 4;
    const ROUNDS: i64 = 200;

    let model = Register::starting_at(0);
    let online = Arc::new(Mutex::new(Online::new(model)));
    let recorder = Recorder::new();
    recorder.listen({
        let online = Arc::clone(&online);
        move |heard| forward(&mut online.lock().unwrap(), heard)
    });
    let assert_both_checks_say = |expected| {
        assert_eq!(online.lock().unwrap().verdict(), expected);
        let report = check_operations(&model, &recorder.history(), &Options::default());
        assert_eq!(report.unwrap().verdict(), expected);
    };

    // Each thread writes values of its own.
    let object = &AtomicI64::new(0);
    std::thread::scope(|scope| {
        for thread in 1..=THREADS {
            let client = recorder.client();
            let first_value = thread * 1_000;
            scope.spawn(move || run_client(client, object, first_value..first_value + ROUNDS));
        }
    });
    let recorded = (2 * THREADS * ROUNDS) as usize;
    assert_eq!(recorder.history().len(), recorded);
    assert_both_checks_say(Verdict::Ok);

    // Another client reads a value that nobody has written.
    let mut client = recorder.client();
    client.call(Input::Write(5)).returned(Output::Done);
    client.call(Input::Read).returned(Output::Value(Some(6)));
    assert_eq!(recorder.history().len(), recorded + 2);
    assert_both_checks_say(Verdict::Illegal);
}

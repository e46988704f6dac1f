//! What real servers need beyond lab 4. You can skip all of it when you read the core, which calls
//! each of these modules by its name.
//!
//! | module | what it does |
//! |---|---|
//! | [`admission`] | protects a leader from overload, and times out its clients' requests |
//! | [`reads`] | answers reads without a log entry (§8) |
//! | [`no_op`] | lets a new leader commit its log without a request (§8) |
//! | [`stored`] | checks that requests and snapshots can be read back |
//! | [`upgrade`] | lets old and new builds run in one group |
//! | [`agreement`] | notices a server whose results differ from the leader's, or from its last build's |
//! | [`replay`] | executes a saved log without a leader, for that comparison and for a restore |
//! | [`monitoring`] | records what the machine is busy with |

pub(crate) mod admission;
pub(crate) mod agreement;
pub(crate) mod monitoring;
pub(crate) mod no_op;
pub(crate) mod reads;
pub(crate) mod replay;
pub(crate) mod stored;
pub(crate) mod upgrade;

//! etcd's calls for members: `etcdctl member list`, `add`, `promote`, `remove` and `update`.
//!
//! A new member is always a learner, whether the client asks for one or not, and gets the next id.
//! Errors that also exist in etcd use its codes and messages.
//!
//! A request is translated into a [`Wish`], the server framework's name for a membership change.

use std::sync::Arc;

use grpc::messages::{
    Member, MemberAddResponse, MemberListResponse, MemberPromoteResponse, MemberRemoveResponse,
    MemberUpdateResponse,
};
use grpc::{Request, Response, Status};

use super::requests::invalid;
use super::{NO_REVISION, Transport, header};
use crate::members::{Cluster, Problem, Wish};
use crate::service::{self, Service};

/// etcd's text for a change that may or may not take effect.
const UNHEALTHY: &str = "etcdserver: unhealthy cluster";

/// Executes one of these calls. Only `list` is answered immediately; a change waits for the leader
/// on a separate thread.
pub(super) fn call(
    service: &Arc<Service>,
    request: Request,
    transport: Transport,
    then: grpc::Then,
) {
    match requested_change(&request) {
        Ok(Some(change)) => {
            let service = Arc::clone(service);
            labrt::spawn_named("member", move || {
                then(change_members(&service, &change, transport))
            });
        }
        Ok(None) => then(Ok(list_members(service))),
        Err(problem) => then(Err(problem)),
    }
}

fn list_members(service: &Service) -> Response {
    let members = to_messages(service, service.members());
    let revision = service.router.summary().revision;
    let header = Some(header(service, revision));
    Response::Members(MemberListResponse { header, members })
}

/// Asks the leader for a change, and blocks until its outcome is known.
fn change_members(
    service: &Service,
    change: &Wish,
    transport: Transport,
) -> Result<Response, Status> {
    if let Err(problem) = service.group.check_address(change) {
        return Err(Status::failed_precondition(format!("kvd: {problem}")));
    }

    match Cluster::of(service.router.rsm().raft()).change(change) {
        Ok(peers) => {
            let present = peers.iter().filter(|peer| peer.is_member());
            let members = to_messages(service, present.map(service::Member::from).collect());
            Ok(change_response(change, Some(header(service, NO_REVISION)), members))
        }
        // Over gRPC, `Unavailable` would invite the client to repeat the change.
        Err(Problem::Unknown) if transport == Transport::Grpc => Err(Status::unknown(UNHEALTHY)),
        Err(problem) => Err(error_status(&problem)),
    }
}

/// The change that a request asks for. `None` if it asks for the list.
fn requested_change(request: &Request) -> Result<Option<Wish>, Status> {
    // kvd's ids have 32 bits, so a larger id becomes 0, which no server has.
    let id = |id: u64| u32::try_from(id).unwrap_or(0);
    Ok(Some(match request {
        Request::AddMember(add) => Wish::Add { id: None, address: single_address(&add.peer_urls)? },
        Request::RemoveMember(remove) => Wish::Remove(id(remove.id)),
        Request::PromoteMember(promote) => Wish::Promote(id(promote.id)),
        Request::UpdateMember(update) => {
            Wish::Move { id: id(update.id), address: single_address(&update.peer_urls)? }
        }
        _ => return Ok(None),
    }))
}

/// The address in `urls`, which must contain exactly one URL.
fn single_address(urls: &[String]) -> Result<String, Status> {
    let [url] = urls else { return Err(invalid("given member URLs are invalid")) };
    host_and_port(url).ok_or_else(|| invalid("given member URLs are invalid"))
}

/// Extracts `host:port` from a URL such as `http://host:7001/`.
fn host_and_port(url: &str) -> Option<String> {
    let (_, address) = url.split_once("://")?;
    let (host, port) = address.trim_end_matches('/').rsplit_once(':')?;
    let is_valid = !host.is_empty() && !host.contains(['/', '=']) && port.parse::<u16>().is_ok();
    is_valid.then(|| format!("{host}:{port}"))
}

/// Converts members into etcd's messages. A member's name is its id.
fn to_messages(service: &Service, members: Vec<service::Member>) -> Vec<Member> {
    let member = |member: service::Member| Member {
        id: member.id.into(),
        name: member.id.to_string(),
        peer_urls: vec![service.url(&member.inner_address)],
        client_urls: vec![service.url(&member.address)],
        is_learner: member.is_learner,
    };
    members.into_iter().map(member).collect()
}

/// The response to a change that has succeeded. `members` are the members after it.
fn change_response(
    change: &Wish,
    header: Option<grpc::messages::ResponseHeader>,
    members: Vec<Member>,
) -> Response {
    match change {
        Wish::Add { address, .. } => {
            let is_new = |member: &&Member| member.peer_urls[0].ends_with(&format!("/{address}"));
            let member = members.iter().find(is_new).cloned();
            Response::AddMember(MemberAddResponse { header, member, members })
        }
        Wish::Remove(_) => Response::RemoveMember(MemberRemoveResponse { header, members }),
        Wish::Promote(_) => Response::PromoteMember(MemberPromoteResponse { header, members }),
        Wish::Move { .. } => Response::UpdateMember(MemberUpdateResponse { header, members }),
    }
}

/// The error that etcd returns in the same situation.
fn error_status(problem: &Problem) -> Status {
    let failed = |text: &str| Status::failed_precondition(format!("etcdserver: {text}"));
    match problem {
        Problem::NoMember(_) => Status::not_found("etcdserver: member not found"),
        Problem::Exists(_) | Problem::Former(_) => failed("member ID already exist"),
        Problem::Address(..) => failed("Peer URLs already exists"),
        Problem::Voter(_) => failed("can only promote a learner member"),
        Problem::Unreachable(_) | Problem::Behind { .. } => {
            failed("can only promote a learner member which is in sync with leader")
        }
        Problem::NoMajority | Problem::Last(_) => {
            failed("re-configuration failed due to not enough started members")
        }
        Problem::Rejected(_) => Status::failed_precondition(format!("kvd: {problem}")),
        Problem::Unknown => Status::unavailable(UNHEALTHY),
    }
}

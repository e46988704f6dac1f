//! Information about the server and the cluster, in the formats of Redis 7.0: HELLO, INFO, CONFIG
//! GET and CLUSTER. Fields about features of Redis that kvd lacks are left out.
//!
//! kvd presents itself as a Redis Cluster with one shard, whose master is the leader.

use std::collections::BTreeSet;

use crc::{CRC_16_XMODEM, Crc};

use super::command_table::arity_error;
use super::glob::Pattern;
use super::writer::Writer;
use crate::front::protocol::Context;
use crate::router::{Leader, Summary};
use crate::service::{Member, Service};
use crate::store::MAX_STORE_BYTES;

/// The version of Redis whose protocol this is.
const VERSION: &str = "7.0.0";

/// Redis Cluster hashes each key to one of this many slots.
const SLOTS: i64 = 16384;

/// A member, as this server sees it.
struct Node {
    member: Member,
    leads: bool,
    /// Whether the member is this server, or this server has a connection to it.
    is_up: bool,
}

/// All members, the leader first.
fn nodes(service: &Service) -> Vec<Node> {
    let leader = service.leader().map(|leader| leader.id);
    let node = |member: Member| Node {
        leads: Some(member.id) == leader,
        is_up: member.id == service.id || service.router.is_connected_to(member.id),
        member,
    };
    let mut nodes: Vec<Node> = service.members().into_iter().map(node).collect();
    nodes.sort_by_key(|node| !node.leads);
    nodes
}

/// The ids of Redis' nodes have 40 digits.
fn node_id(id: u32) -> String {
    format!("{id:040x}")
}

/// The parts of an address. Redis writes IPv6 addresses without brackets.
fn host_and_port(address: &str) -> (&str, &str) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    (host.trim_matches(['[', ']']), port)
}

// ---- HELLO, INFO and CONFIG ----

/// Answers HELLO.
pub(super) fn hello(output: &mut Writer, context: &Context<'_>) {
    output.map(7);
    output.text_field("server", "kvd");
    output.text_field("version", VERSION);
    output.number_field("proto", if output.is_v3 { 3 } else { 2 });
    output.number_field("id", context.connection_id.serial as i64);
    output.text_field("mode", "cluster");
    output.text_field("role", if context.leader() == Leader::Me { "master" } else { "replica" });
    output.bulk(b"modules");
    output.list(0);
}

/// The sections of INFO with these names, or all of them.
pub(super) fn info(wanted: &[&[u8]], context: &Context<'_>) -> String {
    let is_named =
        |name: &str| wanted.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let wants_all = wanted.is_empty() || ["all", "default", "everything"].into_iter().any(is_named);

    let chosen = info_sections(context).into_iter().filter(|(name, _)| wants_all || is_named(name));
    let texts: Vec<String> = chosen.map(|(name, fields)| format!("# {name}\n{fields}")).collect();
    texts.join("\n").replace('\n', "\r\n")
}

/// The name of each section of INFO, and its fields, one on each line.
fn info_sections(context: &Context<'_>) -> [(&'static str, String); 8] {
    let service = context.service;
    let Summary { keys, bytes, .. } = service.router.summary();

    let server = format!(
        "redis_version:{VERSION}\nkvd_version:{}\nredis_mode:cluster\nprocess_id:{}\n\
         uptime_in_seconds:{}\n",
        env!("CARGO_PKG_VERSION"),
        std::process::id(),
        service.started.elapsed().as_secs(),
    );

    let clients = context.clients;
    let max_clients = context.limits.connections;
    let memory =
        format!("used_memory:{bytes}\nmaxmemory:{MAX_STORE_BYTES}\nmaxmemory_policy:noeviction\n");

    let accepted = service.stats.accepted.get();
    let commands = service.stats.resp.get();
    let stats =
        format!("total_connections_received:{accepted}\ntotal_commands_processed:{commands}\n");
    let keyspace = (keys > 0).then(|| format!("db0:keys={keys},expires=0,avg_ttl=0\n"));

    [
        ("Server", server),
        ("Clients", format!("connected_clients:{clients}\nmaxclients:{max_clients}\n")),
        ("Memory", memory),
        ("Persistence", "loading:0\n".to_owned()),
        ("Stats", stats),
        ("Replication", replication_section(service)),
        ("Cluster", "cluster_enabled:1\n".to_owned()),
        ("Keyspace", keyspace.unwrap_or_default()),
    ]
}

/// The section `Replication` of INFO.
fn replication_section(service: &Service) -> String {
    let nodes = nodes(service);
    let leader = nodes.iter().find(|node| node.leads);
    let role = match leader {
        Some(leader) if leader.member.id == service.id => {
            let others = nodes.iter().filter(|node| node.is_up).count() - 1;
            format!("role:master\nconnected_slaves:{others}\n")
        }
        Some(Node { member, is_up, .. }) => {
            let (host, port) = host_and_port(&member.address);
            let link = if *is_up { "up" } else { "down" };
            format!(
                "role:slave\nmaster_host:{host}\nmaster_port:{port}\nmaster_link_status:{link}\n"
            )
        }
        None => "role:slave\nmaster_link_status:down\n".to_owned(),
    };
    let leader = leader.map_or("none", |leader| &leader.member.address);
    format!("{role}leader:{leader}\nterm:{}\n", service.term())
}

/// The most bytes in all patterns of one CONFIG GET.
const MAX_CONFIG_BYTES: usize = 1024;

/// Answers CONFIG GET with the settings of Redis that describe kvd.
pub(super) fn config(
    output: &mut Writer,
    patterns: &[&[u8]],
    context: &Context<'_>,
) -> Result<(), String> {
    if patterns.is_empty() {
        return Err(arity_error("config|get"));
    }
    // This runs on the event loop, so the patterns share one limit.
    let bytes: usize = patterns.iter().map(|pattern| pattern.len().max(1)).sum();
    if bytes > MAX_CONFIG_BYTES {
        return Err(format!(
            "the patterns have {bytes} bytes, more than {MAX_CONFIG_BYTES}: use CONFIG GET *"
        ));
    }

    let clients = context.limits.connections.to_string();
    let memory = MAX_STORE_BYTES.to_string();
    let mut settings = vec![
        ("appendfsync", "always"),
        ("appendonly", "yes"),
        ("cluster-enabled", "yes"),
        ("databases", "1"),
        ("maxclients", &clients),
        ("maxmemory", &memory),
        ("maxmemory-policy", "noeviction"),
        ("save", ""),
        ("timeout", "0"),
    ];

    let mut matching = BTreeSet::new();
    for pattern in patterns {
        let pattern = Pattern::new(&pattern.to_ascii_lowercase())?;
        let matcher = pattern.matcher();
        let names = settings.iter().map(|(name, _)| *name);
        matching.extend(names.filter(|name| matcher.matches(name.as_bytes())));
    }
    settings.retain(|(name, _)| matching.contains(name));
    output.map(settings.len());
    for (name, value) in settings {
        output.text_field(name, value);
    }
    Ok(())
}

// ---- CLUSTER ----

/// Answers CLUSTER. `words` begin with the subcommand.
pub(super) fn cluster(
    output: &mut Writer,
    words: &[&[u8]],
    service: &Service,
) -> Result<(), String> {
    let nodes = nodes(service);
    let has_live_leader = nodes.first().is_some_and(|first| first.leads && first.is_up);
    // SLOTS and SHARDS list only the servers that are up, because some clients wait until they are
    // connected to every listed server.
    let serving: Vec<&Node> = nodes.iter().filter(|node| has_live_leader && node.is_up).collect();

    match (words[0].to_ascii_uppercase().as_slice(), &words[1..]) {
        (b"KEYSLOT", [key]) => output.number(key_slot(key).into()),
        (b"MYID", []) => output.bulk(node_id(service.id).as_bytes()),
        (b"INFO", []) => output.text(&cluster_info(has_live_leader, nodes.len(), service.term())),
        (b"NODES", []) => {
            let lines: String =
                nodes.iter().map(|node| node_line(node, &nodes[0], service)).collect();
            output.text(&lines);
        }
        (b"SLOTS" | b"SHARDS", []) if serving.is_empty() => output.list(0),
        (b"SLOTS", []) => write_slots(output, &serving),
        (b"SHARDS", []) => write_shards(output, &serving),
        _ => {
            return Err(
                "CLUSTER supports only SLOTS, SHARDS, NODES, INFO, MYID and KEYSLOT".to_owned()
            );
        }
    }
    Ok(())
}

fn cluster_info(has_live_leader: bool, nodes: usize, term: u64) -> String {
    let (state, ok) = if has_live_leader { ("ok", SLOTS) } else { ("fail", 0) };
    format!(
        "cluster_state:{state}\r\ncluster_slots_assigned:{SLOTS}\r\ncluster_slots_ok:{ok}\r\n\
         cluster_slots_pfail:0\r\ncluster_slots_fail:{}\r\ncluster_known_nodes:{nodes}\r\n\
         cluster_size:1\r\ncluster_current_epoch:{term}\r\ncluster_my_epoch:{term}\r\n\
         cluster_stats_messages_sent:0\r\ncluster_stats_messages_received:0\r\n\
         total_cluster_links_buffer_limit_exceeded:0\r\n",
        SLOTS - ok
    )
}

/// A line of CLUSTER NODES. `first` is the first node of the list, which is the leader if there is
/// one.
fn node_line(node: &Node, first: &Node, service: &Service) -> String {
    let (host, port) = host_and_port(&node.member.address);
    let myself = if node.member.id == service.id { "myself," } else { "" };
    let (role, slots) = if node.leads { ("master", " 0-16383") } else { ("slave", "") };
    let (fail, link) = if node.is_up { ("", "connected") } else { (",fail", "disconnected") };
    let master = if first.leads && !node.leads { node_id(first.member.id) } else { "-".to_owned() };
    let id = node_id(node.member.id);
    let term = service.term();

    // The second port is for other servers. The zeros are the times of the last ping and pong.
    format!("{id} {host}:{port}@{port} {myself}{role}{fail} {master} 0 0 {term} {link}{slots}\n")
}

/// Answers CLUSTER SLOTS with a single range: its first and last slot, and then its servers.
fn write_slots(output: &mut Writer, nodes: &[&Node]) {
    output.list(1);
    output.list(2 + nodes.len());
    output.number(0);
    output.number(SLOTS - 1);
    for Node { member, .. } in nodes {
        let (host, port) = host_and_port(&member.address);
        output.list(4);
        output.bulk(host.as_bytes());
        output.number(port.parse().unwrap_or(0));
        output.bulk(node_id(member.id).as_bytes());
        output.map(0); // further names of the host
    }
}

/// Answers CLUSTER SHARDS with a single shard, which has all slots.
fn write_shards(output: &mut Writer, nodes: &[&Node]) {
    output.list(1);
    output.map(2);
    output.bulk(b"slots");
    output.list(2);
    output.number(0);
    output.number(SLOTS - 1);
    output.bulk(b"nodes");
    output.list(nodes.len());
    for Node { member, leads, .. } in nodes {
        let (host, port) = host_and_port(&member.address);
        output.map(7);
        output.text_field("id", &node_id(member.id));
        output.number_field("port", port.parse().unwrap_or(0));
        output.text_field("ip", host);
        output.text_field("endpoint", host);
        output.text_field("role", if *leads { "master" } else { "replica" });
        output.number_field("replication-offset", 0); // no server answers with older data
        output.text_field("health", "online");
    }
}

/// The slot of a key, as Redis Cluster computes it.
fn key_slot(key: &[u8]) -> u16 {
    static CRC_16: Crc<u16> = Crc::<u16>::new(&CRC_16_XMODEM);
    CRC_16.checksum(hash_tag(key).unwrap_or(key)) % SLOTS as u16
}

/// The part of a key in its first braces, unless that is empty. Keys with equal tags share a slot.
fn hash_tag(key: &[u8]) -> Option<&[u8]> {
    let open = key.iter().position(|byte| *byte == b'{')?;
    let rest = &key[open + 1..];
    let close = rest.iter().position(|byte| *byte == b'}')?;
    (close > 0).then(|| &rest[..close])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two values from the specification of Redis Cluster.
    #[test]
    fn slots_are_those_of_redis() {
        assert_eq!(key_slot(b"123456789"), 0x31c3);
        assert_eq!(key_slot(b"{user1000}.following"), key_slot(b"user1000"));
        assert_ne!(key_slot(b"foo{}{bar}"), key_slot(b"bar"), "only the first braces count");
    }

    #[test]
    fn addresses_have_redis_form() {
        assert_eq!(host_and_port("[::1]:7001"), ("::1", "7001"));
        assert_eq!(host_and_port("kvd-1.example:7001"), ("kvd-1.example", "7001"));
    }
}

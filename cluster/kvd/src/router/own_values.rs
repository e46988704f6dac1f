//! Lets a follower take large values from its own store, instead of fetching them from the leader.
//!
//! A follower may lag behind, so it cannot answer a read by itself. But a key has only one value at
//! each revision. So the follower sends the query without its values, and the leader decides as
//! usual which keys exist and when each was last written. If the follower has every key at exactly
//! that revision, it fills in its own values, which gives the reply that the leader would have
//! sent. Otherwise it sends the whole query after all.
//!
//! This is done only for single keys. The size of its values decides where a longer range ends.

use std::sync::Arc;

use super::{Deadline, Leader, Queries, QueryCallback, QueryResult, Router};
use crate::store::{Keys, MAX_RANGE_BYTES, Op, OpResult, Query, Range, Reply, Store};

impl Router {
    /// Like [`query`](Router::query), if the reply to the first query is known to be large.
    pub(crate) fn query_large(
        &self,
        queries: Arc<Queries>,
        deadline: Deadline,
        then: QueryCallback,
    ) {
        let first = queries.queries.first().filter(|_| self.leader() != Leader::Me);
        let Some(keys_query) = first.and_then(without_values) else {
            return self.query(queries, deadline, then);
        };

        let keys_queries = Queries { queries: vec![keys_query], max_weight: queries.max_weight };
        let router = self.clone();
        let on_keys = move |result| match result {
            QueryResult::Unavailable => then(result),
            result => match router.complete(result) {
                Some(reply) => then(QueryResult::Outcomes(vec![Ok(reply)])),
                None => router.query(queries, deadline, then),
            },
        };
        self.query(Arc::new(keys_queries), deadline, Box::new(on_keys));
    }

    /// Adds the values to the leader's reply. Does not wait for the store, because that may be
    /// installing a snapshot.
    fn complete(&self, result: QueryResult) -> Option<Reply> {
        let QueryResult::Outcomes(mut outcomes) = result else { return None };
        let reply = outcomes.pop()?.ok()?;
        self.rsm.try_with_machine(|store| fill_in_values(reply, store))?
    }
}

/// The same query for keys and revisions alone. `None` unless each of its steps reads the value of
/// a single key, without filters.
fn without_values(query: &Query) -> Option<Query> {
    if !query.choices.then.is_empty() || !query.choices.otherwise.is_empty() {
        return None;
    }

    let mut txn = query.txn.clone();
    for step in txn.then.iter_mut().chain(&mut txn.otherwise) {
        match step {
            Op::Range(Range { keys: Keys::One(_), keys_only, .. }) if !*keys_only => {
                *keys_only = true;
            }
            _ => return None,
        }
    }
    Some(txn.into())
}

/// Gives each entry of `reply` its value. `None` if `store` has one of the keys at another
/// revision or not at all, or if the leader would have truncated the reply.
fn fill_in_values(mut reply: Reply, store: &Store) -> Option<Reply> {
    for result in &mut reply.results {
        let OpResult::Range(found) = result else { return None };
        if found.more {
            return None;
        }
        for (key, entry) in &mut found.entries {
            let own = store.entry(key).filter(|own| own.mod_revision == entry.mod_revision)?;
            entry.value = own.value.clone();
        }
    }
    (reply.bytes() <= MAX_RANGE_BYTES).then_some(reply)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::{Choice, MAX_VALUE_BYTES, Order, Txn};

    fn put(store: &mut Store, key: &str, value: &str) {
        store.execute(Txn::of(Op::Put { key: key.into(), value: value.into() })).unwrap();
    }

    fn get(keys: &[&str]) -> Txn {
        let then = keys.iter().map(|key| Op::Range(Range::one(key.into()))).collect();
        Txn { then, ..Txn::default() }
    }

    fn read_through(follower: &Store, leader: &Store, txn: &Txn) -> Option<Reply> {
        let keys_query = without_values(&txn.clone().into()).unwrap();
        let keys = leader.read(&keys_query.txn);
        assert!(keys.bytes() < leader.read(txn).bytes(), "the leader has sent values");
        fill_in_values(keys, follower)
    }

    #[test]
    fn a_follower_gives_the_leaders_reply_or_none() {
        let mut old = Store::default();
        for key in ["same", "changed", "deleted"] {
            put(&mut old, key, "old");
        }
        let mut new = old.clone();
        put(&mut new, "changed", "new");
        put(&mut new, "created", "new");
        new.execute(Txn::of(Op::Delete(Keys::One("deleted".into())))).unwrap();

        // Writes of other keys do not matter, and only the leader says which keys exist.
        let txn = get(&["same", "deleted", "missing"]);
        assert_eq!(read_through(&old, &new, &txn), Some(new.read(&txn)));

        for key in ["changed", "created"] {
            assert_eq!(read_through(&old, &new, &get(&["same", key])), None, "{key}");
        }
        // The follower may also get ahead while the leader's reply is on its way.
        assert_eq!(read_through(&new, &old, &get(&["changed"])), None);
    }

    #[test]
    fn a_reply_beyond_the_size_limit_is_left_to_the_leader() {
        let mut store = Store::default();
        put(&mut store, "k", &"v".repeat(MAX_VALUE_BYTES - "k".len()));
        let most = MAX_RANGE_BYTES / MAX_VALUE_BYTES;

        assert!(read_through(&store, &store, &get(&vec!["k"; most])).is_some());
        assert!(read_through(&store, &store, &get(&vec!["k"; most + 1])).is_none());
    }

    #[test]
    fn other_reads_are_left_to_the_leader() {
        let prefix = Range::all(Keys::prefix(b"k"));
        let key_alone = Range { keys_only: true, ..Range::one("k".into()) };
        for range in [prefix, key_alone] {
            let txn = Txn { otherwise: vec![Op::Range(range)], ..get(&["k"]) };
            assert!(without_values(&txn.into()).is_none());
        }

        // A choice has a `keys_only` of its own.
        let choice = Choice {
            modified: (2, i64::MAX),
            created: (0, i64::MAX),
            order: Order::Value,
            is_descending: false,
            limit: 0,
            keys_only: true,
        };
        let mut filtered = Query::from(get(&["k"]));
        filtered.choices.then.insert(0, choice);
        assert!(without_values(&filtered).is_none());
    }
}

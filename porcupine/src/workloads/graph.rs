//! A directed graph of ordering constraints, and a topological sort that satisfies them or finds
//! that they contradict each other.

/// The constraint that one node must precede another.
struct Edge {
    from: usize,
    to: usize,
}

/// The ordering constraints. The first nodes are the transactions. The others are auxiliary points
/// in time, which let m transactions precede n others with m + n edges instead of m × n.
pub(super) struct Graph {
    node_count: usize,
    edges: Vec<Edge>,
}

impl Graph {
    pub(super) fn with_nodes(node_count: usize) -> Graph {
        Graph { node_count, edges: Vec::new() }
    }

    /// The memory that the edges take.
    pub(super) fn bytes(&self) -> usize {
        self.edges.len() * size_of::<Edge>()
    }

    /// Adds auxiliary nodes, and returns the first of them.
    pub(super) fn add_nodes(&mut self, count: usize) -> usize {
        self.node_count += count;
        self.node_count - count
    }

    /// Adds auxiliary nodes of which each precedes the next, and returns the first of them.
    pub(super) fn add_chain(&mut self, count: usize) -> usize {
        let first = self.add_nodes(count);
        self.edges.extend((first + 1..self.node_count).map(|to| Edge { from: to - 1, to }));
        first
    }

    #[inline]
    pub(super) fn add_edge(&mut self, from: usize, to: usize) {
        self.edges.push(Edge { from, to });
    }

    /// The nodes in an order that follows all edges (Kahn 1962), or `None` if there is a cycle.
    pub(super) fn topological_order(self) -> Option<Vec<usize>> {
        // Count the incoming edges of each node, and link its outgoing edges into a list.
        let mut in_degree = vec![0u32; self.node_count];
        let mut first_edge = vec![None; self.node_count];
        let mut next_edge = Vec::with_capacity(self.edges.len());
        for (index, edge) in self.edges.iter().enumerate() {
            in_degree[edge.to] += 1;
            next_edge.push(first_edge[edge.from].replace(index));
        }

        // A node joins the order once all its predecessors have. The order also serves as the
        // queue.
        let mut order: Vec<_> = (0..self.node_count).filter(|node| in_degree[*node] == 0).collect();
        let mut visited = 0;
        while let Some(&node) = order.get(visited) {
            for index in std::iter::successors(first_edge[node], |index| next_edge[*index]) {
                let successor = self.edges[index].to;
                in_degree[successor] -= 1;
                if in_degree[successor] == 0 {
                    order.push(successor);
                }
            }
            visited += 1;
        }
        (order.len() == self.node_count).then_some(order)
    }
}

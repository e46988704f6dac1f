//! Compares every ready-made model with brute force.

mod keyed;
mod locks;
mod numbers;
mod queues;
mod registers;
mod sets;
mod stores;
mod transactions;

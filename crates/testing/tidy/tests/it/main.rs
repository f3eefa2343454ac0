//! The tree keeps the house limits, and the patches of the simulator fit it.

mod house_limits;
mod mutation_switches;

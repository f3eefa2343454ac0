//! The client against a script: which requests it sends, and what it makes of the answers.

mod commits;
mod overdue;
mod pessimistic;
mod raw;
mod reads;
mod script;
mod serializable;

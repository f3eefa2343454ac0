//! The memory that a message takes when it is decoded.

use std::sync::LazyLock;

use proto::weight::Weights;

/// Made for the first large message, so an idle node does not pay for it.
pub(crate) static WEIGHTS: LazyLock<Weights> =
    LazyLock::new(|| Weights::new(proto::FILE_DESCRIPTOR_SET));

//! Metrics under the names that the usual dashboards of TiKV and PD ask for.

pub(crate) mod changes;
pub(crate) mod etcd;
pub(crate) mod pd;
pub(crate) mod tikv;

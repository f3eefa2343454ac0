//! Answers of etcd's API, whose values are read from the disk.

use futures_util::future::join_all;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};

use crate::limits::node::Node;

const VALUE_BYTES: usize = 256 << 10;
const CLIENTS: usize = 32;

/// Each list is a sixteenth of the limit, and at most 32 MiB.
pub async fn lists(node: &Node) -> Result<String, String> {
    let count = (node.limit_bytes / 16 / VALUE_BYTES).min(128);
    let mut client = KvClient::new(node.server.channel().await);
    for number in 0..count {
        let (key, value) = (format!("/list/{number}").into(), vec![7; VALUE_BYTES].into());
        client.put(PutRequest { key, value, ..Default::default() }).await.expect("a put");
    }
    let list = async |_| {
        let client = KvClient::new(node.server.channel().await);
        let (key, range_end) = ("/list/".into(), "/list0".into());
        let request = RangeRequest { key, range_end, ..Default::default() };
        let answer = client.max_decoding_message_size(usize::MAX).range(request).await;
        answer.is_ok_and(|answer| answer.get_ref().kvs.len() == count)
    };
    let served = join_all((0..CLIENTS).map(list)).await.iter().filter(|it| **it).count();
    let text = format!("{served} of {CLIENTS} served");
    if served == CLIENTS { Ok(text) } else { Err(text) }
}

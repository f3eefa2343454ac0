//! A streamed range, beside the same range in one answer.

use futures_util::TryStreamExt;
use proto::etcdserverpb::range_request::SortOrder;
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use tonic::Code;

use super::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn the_parts_of_a_stream_make_the_answer_of_one_revision() {
    let cluster = Cluster::start("range-stream", 1).await;
    let mut client = cluster.client(0).await;
    for number in 0..30 {
        client.put(&format!("k{number:02}"), &"v".repeat(300_000), 0).await.unwrap();
    }
    let mut kv = client.kv().max_decoding_message_size(usize::MAX);
    let all = RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() };
    for (request, is_cut) in [
        (all.clone(), true),
        (RangeRequest { limit: 11, ..all.clone() }, true),
        (RangeRequest { revision: 20, ..all.clone() }, true),
        (RangeRequest { count_only: true, ..all.clone() }, false),
        (RangeRequest { key: "none".into(), ..Default::default() }, false),
    ] {
        let whole = kv.range(request.clone()).await.unwrap().into_inner();
        let stream = kv.range_stream(request.clone()).await.unwrap().into_inner();
        client.put("k29", "later", 0).await.unwrap();
        let parts: Vec<_> =
            stream.map_ok(|part| part.range_response.unwrap()).try_collect().await.unwrap();
        assert_eq!(parts.len() > 1, is_cut, "{request:?}");
        let kvs = parts.iter().flat_map(|part| part.kvs.clone()).collect();
        assert!(RangeResponse { kvs, ..parts.last().unwrap().clone() } == whole, "{request:?}");
    }
    let descending = RangeRequest { sort_order: SortOrder::Descend.into(), ..all };
    let refusal = kv.range_stream(descending).await.unwrap_err();
    assert!(refusal.code() == Code::Unimplemented && refusal.message().contains("sort orders"));
    cluster.stop().await;
}

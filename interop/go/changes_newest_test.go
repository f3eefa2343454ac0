//go:build newest

package interop

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/pdpb"
	"github.com/pingcap/kvproto/pkg/tikvpb"
	"github.com/tikv/client-go/v2/txnkv"
	"github.com/tikv/client-go/v2/util/codec"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// changefeed makes the calls of TiCDC, and fails the test wherever TiCDC's process would die.
type changefeed struct {
	t      *testing.T
	ctx    context.Context
	txn    *txnkv.Client
	pd     pdpb.PDClient
	header *pdpb.RequestHeader
	store  cdcpb.ChangeDataClient
	stream cdcpb.ChangeData_EventFeedV2Client
	// resolved is the last resolved timestamp of each region, or else its checkpoint.
	resolved    map[uint64]uint64
	initialized map[uint64]bool
	rows        []string
}

const tableRequest = 7

func dialInsecure(t *testing.T, addr string) *grpc.ClientConn {
	connection, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	t.Cleanup(func() { _ = connection.Close() })
	return connection
}

func openChangefeed(t *testing.T, apiVersion string) (*changefeed, *server) {
	if nodeCount(t) > 1 {
		t.Skip("the test follows a single store")
	}
	s := start(t, apiVersion)
	connection := dialInsecure(t, s.addr)
	f := &changefeed{
		t: t, ctx: testContext(t), txn: s.openTxn(),
		pd: pdpb.NewPDClient(connection), store: cdcpb.NewChangeDataClient(connection),
		resolved: map[uint64]uint64{}, initialized: map[uint64]bool{},
	}
	members, err := f.pd.GetMembers(f.ctx, &pdpb.GetMembersRequest{})
	must(t, err)
	f.header = &pdpb.RequestHeader{ClusterId: members.Header.ClusterId}
	f.stream = f.open("stream-multiplexing")
	return f, s
}

func (f *changefeed) open(features string) cdcpb.ChangeData_EventFeedV2Client {
	stream, err := f.store.EventFeedV2(metadata.AppendToOutgoingContext(f.ctx, "features", features))
	must(f.t, err)
	return stream
}

func (f *changefeed) regionOf(key string) *metapb.Region {
	for {
		request := &pdpb.GetRegionRequest{Header: f.header, RegionKey: codec.EncodeBytes(nil, []byte(key))}
		answer, err := f.pd.GetRegion(f.ctx, request)
		must(f.t, err)
		if answer.Region != nil {
			return answer.Region
		}
	}
}

// request subscribes to the keys that begin with "t".
func (f *changefeed) request(region *metapb.Region, checkpoint uint64) *cdcpb.ChangeDataRequest {
	f.resolved[region.Id], f.initialized[region.Id] = checkpoint, false
	return &cdcpb.ChangeDataRequest{
		Header:   &cdcpb.Header{ClusterId: f.header.ClusterId, TicdcVersion: "v8.5.0"},
		RegionId: region.Id, RegionEpoch: region.RegionEpoch, RequestId: tableRequest, CheckpointTs: checkpoint,
		StartKey: codec.EncodeBytes(nil, []byte("t")), EndKey: codec.EncodeBytes(nil, []byte("u")),
		ExtraOp: kvrpcpb.ExtraOp_ReadOldValue,
	}
}

// next takes one message, and returns the error in it, if any.
func (f *changefeed) next() (failure *cdcpb.Error) {
	f.t.Helper()
	message, err := f.stream.Recv()
	must(f.t, err)
	for _, event := range message.Events {
		if event.Event == nil || event.RequestId != tableRequest {
			f.t.Fatalf("an empty or foreign event: %v", event)
		}
		if event.GetError() != nil {
			failure = event.GetError()
		}
		for _, row := range event.GetEntries().GetEntries() {
			f.take(event.RegionId, row)
		}
	}
	for _, region := range message.GetResolvedTs().GetRegions() {
		if !f.initialized[region] || message.ResolvedTs.RequestId != tableRequest {
			f.t.Fatalf("a resolved timestamp before INITIALIZED, or of another request: %v", message)
		}
		f.resolved[region] = max(f.resolved[region], message.ResolvedTs.Ts)
	}
	return failure
}

func (f *changefeed) take(region uint64, row *cdcpb.Event_Row) {
	switch {
	case row.Type == cdcpb.Event_INITIALIZED:
		f.initialized[region] = true
	case row.Type != cdcpb.Event_COMMITTED || row.OpType == cdcpb.Event_Row_UNKNOWN:
		f.t.Fatalf("a row that needs a prewrite, or has no operation: %v", row)
	case row.CommitTs <= f.resolved[region]:
		f.t.Fatalf("a row at or below the resolved timestamp %d: %v", f.resolved[region], row)
	default:
		f.rows = append(f.rows, fmt.Sprintf("%v %s %d<-%d", row.OpType, row.Key, len(row.Value), len(row.OldValue)))
	}
}

// expect checks the rows that come until the region is resolved up to now.
func (f *changefeed) expect(region uint64, want ...string) {
	f.t.Helper()
	for now := timestamp(f.t, f.txn); f.resolved[region] < now; {
		if failure := f.next(); failure != nil {
			f.t.Fatalf("the subscription has ended: %v", failure)
		}
	}
	if got := strings.Join(f.rows, ", "); got != strings.Join(want, ", ") {
		f.t.Fatalf("rows %q, not %q", got, want)
	}
	f.rows = nil
}

func (f *changefeed) failure() *cdcpb.Error {
	for {
		if failure := f.next(); failure != nil {
			return failure
		}
	}
}

// subscribe tries until the region's scan is over, as a region that was just cut has no leader yet.
func (f *changefeed) subscribe(key string, checkpoint uint64) uint64 {
	for {
		region := f.regionOf(key)
		must(f.t, f.stream.Send(f.request(region, checkpoint)))
		for f.next() == nil {
			if f.initialized[region.Id] {
				return region.Id
			}
		}
	}
}

func (f *changefeed) holdAt(service string, ttl int64, ts uint64) uint64 {
	answer, err := f.pd.UpdateServiceGCSafePoint(f.ctx, &pdpb.UpdateServiceGCSafePointRequest{
		Header: f.header, ServiceId: []byte(service), TTL: ttl, SafePoint: ts,
	})
	must(f.t, err)
	return answer.MinSafePoint
}

func TestChangesFromTheStartOfAServer(t *testing.T) {
	f, s := openChangefeed(t, "1")
	rule := `{"sets":[{"id":"ticdc/meta","labels":[{"key":"data-type","value":"meta"}],"rule_type":"key-range",` +
		`"data":[{"start_key":"6d00000000000000f8","end_key":"6e00000000000000f8"}]}]}`
	patch, err := http.NewRequest(http.MethodPatch, "http://"+s.addr+"/pd/api/v1/config/region-label/rules", strings.NewReader(rule))
	must(t, err)
	answer, err := http.DefaultClient.Do(patch)
	if must(t, err); answer.Body.Close() != nil || answer.StatusCode != http.StatusOK {
		t.Fatalf("the rule: %s", answer.Status)
	}
	// The rule has the region split.
	for !bytes.HasPrefix(f.regionOf("t").StartKey, []byte("n")) {
		must(t, f.ctx.Err())
	}
	least := f.holdAt("cdc_schema_store", 0, 0)
	if held := f.holdAt("cdc_schema_store-keeper", 7200, least+1); held > least {
		t.Fatalf("TiCDC would loop: the least safe point is %d, and was %d", held, least)
	}
	long := strings.Repeat("v", 300)
	write(t, f.ctx, f.txn, "t1", "a", "other", "key")
	write(t, f.ctx, f.txn, "t1", long)
	untilNoLocks(t, f.ctx, f.txn)
	region := f.subscribe("t", least)
	f.expect(region, "PUT t1 300<-1", "PUT t1 1<-0")

	deletion := begin(t, f.txn)
	must(t, deletion.Delete([]byte("t1")))
	must(t, deletion.Commit(f.ctx))
	f.expect(region, "DELETE t1 0<-300")

	splitAt(t, f.ctx, f.txn, []byte("t5"))
	if failure := f.failure(); failure.EpochNotMatch == nil {
		t.Fatalf("after a split: %v", failure)
	}
	write(t, f.ctx, f.txn, "t2", "in between")
	for len(f.regionOf("t2").EndKey) == 0 {
		must(t, f.ctx.Err())
	}
	f.expect(f.subscribe("t2", f.resolved[region]), "PUT t2 10<-0")
}

func TestChangesWaitForAnOpenTransaction(t *testing.T) {
	f, s := openChangefeed(t, "1")
	region := f.subscribe("t", timestamp(t, f.txn))
	store, meta := tikvClient(t, s), f.regionOf("t")
	at := &kvrpcpb.Context{RegionId: meta.Id, RegionEpoch: meta.RegionEpoch, Peer: meta.Peers[0]}
	startTs, key := timestamp(t, f.txn), []byte("t1")
	_, err := store.KvPrewrite(f.ctx, &kvrpcpb.PrewriteRequest{
		Context: at, Mutations: []*kvrpcpb.Mutation{{Key: key, Value: key}}, PrimaryLock: key, StartVersion: startTs, LockTtl: 600_000,
	})
	must(t, err)
	commitTs := timestamp(t, f.txn)
	for range 5 {
		if f.next() != nil || f.resolved[region] > startTs {
			t.Fatalf("resolved up to %d, past the lock of %d", f.resolved[region], startTs)
		}
	}
	page, err := http.Get("http://" + s.addr + "/pd/api/v1/min-resolved-ts")
	must(t, err)
	text, err := io.ReadAll(page.Body)
	if must(t, errors.Join(err, page.Body.Close())); !bytes.Contains(text, fmt.Append(nil, startTs-1)) {
		t.Fatalf("not right below the lock of %d: %s", startTs, text)
	}
	_, err = store.KvCommit(f.ctx, &kvrpcpb.CommitRequest{Context: at, Keys: [][]byte{key}, StartVersion: startTs, CommitVersion: commitTs})
	must(t, err)
	f.expect(region, "PUT t1 2<-0")
}

func tikvClient(t *testing.T, s *server) tikvpb.TikvClient {
	return tikvpb.NewTikvClient(dialInsecure(t, s.addr))
}

func TestChangesRefusals(t *testing.T) {
	f, _ := openChangefeed(t, "1")
	probe := f.open("stream-multiplexing")
	must(t, probe.CloseSend())
	if _, err := probe.Recv(); err != io.EOF {
		t.Fatalf("a probe ends with OK, not with %v", err)
	}
	if _, err := f.open("time-travel").Recv(); status.Code(err) != codes.Unimplemented {
		t.Fatalf("an unknown feature: %v", err)
	}
	region := f.regionOf("t")
	refusal := func(change func(*cdcpb.ChangeDataRequest)) *cdcpb.Error {
		request := f.request(region, 0)
		f.initialized[region.Id] = true
		change(request)
		must(t, f.stream.Send(request))
		return f.failure()
	}
	for what, isRight := range map[string]func() bool{
		"cluster": func() bool {
			return refusal(func(r *cdcpb.ChangeDataRequest) { r.Header.ClusterId++ }).ClusterIdMismatch != nil
		},
		"API": func() bool {
			return refusal(func(r *cdcpb.ChangeDataRequest) { r.KvApi = cdcpb.ChangeDataRequest_TxnKV }).Compatibility != nil
		},
		"kind of keys": func() bool {
			return refusal(func(r *cdcpb.ChangeDataRequest) { r.KvApi = cdcpb.ChangeDataRequest_RawKV }).Compatibility != nil
		},
		"region": func() bool {
			return refusal(func(r *cdcpb.ChangeDataRequest) { r.RegionId = 999 }).RegionNotFound != nil
		},
		"epoch": func() bool {
			return refusal(func(r *cdcpb.ChangeDataRequest) { r.RegionEpoch = nil }).EpochNotMatch != nil
		},
	} {
		if !isRight() {
			t.Fatalf("a wrong %s gets another error", what)
		}
	}
	f.subscribe("t", 0)
	if failure := refusal(func(*cdcpb.ChangeDataRequest) {}); failure.DuplicateRequest == nil {
		t.Fatalf("a second subscription: %v", failure)
	}
	deregister := func(r *cdcpb.ChangeDataRequest) {
		r.RegionId, r.Request = 0, &cdcpb.ChangeDataRequest_Deregister_{Deregister: &cdcpb.ChangeDataRequest_Deregister{}}
	}
	if failure := refusal(deregister); failure.RegionNotFound.GetRegionId() != region.Id {
		t.Fatalf("the end of a request: %v", failure)
	}
	f.expect(f.subscribe("t", 0))
}

// followRaw subscribes as TiKV-CDC does, and returns a function that gives the rows up to now. Like TiKV-CDC's target, it
// relies on rising timestamps, which `highest` has for each key.
func (f *changefeed) followRaw(checkpoint uint64, highest map[string]uint64) func() string {
	const space = "r\x00\x00\x00"
	stream, err := f.store.EventFeed(f.ctx)
	must(f.t, err)
	request := f.request(f.regionOf(space+"a"), checkpoint)
	request.Header.TicdcVersion, request.KvApi = "v1.1.1", cdcpb.ChangeDataRequest_RawKV
	request.StartKey, request.EndKey = codec.EncodeBytes(nil, []byte(space)), codec.EncodeBytes(nil, []byte("r\x00\x00\x01"))
	must(f.t, stream.Send(request))
	resolved := checkpoint
	return func() string {
		var rows []string
		for now := timestamp(f.t, f.txn); resolved < now; {
			message, err := stream.Recv()
			must(f.t, err)
			for _, event := range message.Events {
				if event.GetError() != nil || event.RequestId != tableRequest {
					f.t.Fatalf("an error, or a foreign event: %v", event)
				}
				for _, row := range event.GetEntries().GetEntries() {
					if row.Type != cdcpb.Event_COMMITTED {
						continue
					}
					key := strings.TrimPrefix(string(row.Key), space)
					if row.CommitTs <= max(resolved, highest[key]) || row.StartTs != row.CommitTs {
						f.t.Fatalf("a row at or below %d or %d: %v", resolved, highest[key], row)
					}
					highest[key] = row.CommitTs
					rows = append(rows, fmt.Sprintf("%v %s=%s %t", row.OpType, key, row.Value, row.ExpireTsUnixSecs > 0))
				}
				resolved = max(resolved, event.GetResolvedTs())
			}
		}
		return strings.Join(rows, ", ")
	}
}

func TestChangesOfRawKeys(t *testing.T) {
	f, s := openChangefeed(t, "2")
	raw, highest, start := s.open(), map[string]uint64{}, timestamp(t, f.txn)
	expect := func(got, want string) {
		if t.Helper(); got != want {
			t.Fatalf("rows %.300q, not %q", got, want)
		}
	}
	must(t, raw.Put(f.ctx, []byte("a"), []byte("0")))
	must(t, raw.Put(f.ctx, []byte("a"), []byte("1")))
	next := f.followRaw(start, highest)
	expect(next(), "PUT a=1 false")

	must(t, raw.Put(f.ctx, []byte("a"), []byte("2")))
	must(t, raw.PutWithTTL(f.ctx, []byte("b"), []byte("3"), 3600))
	must(t, raw.Delete(f.ctx, []byte("a")))
	must(t, raw.Delete(f.ctx, []byte("c")))
	must(t, raw.Put(f.ctx, []byte("c"), []byte("4")))
	write(t, f.ctx, f.txn, "a", "of a transaction")
	expect(next(), "PUT a=2 false, PUT b=3 true, DELETE a= false, DELETE c= false, PUT c=4 false")
	expect(f.followRaw(start, highest)(), "DELETE a= false, PUT b=3 true, PUT c=4 false")

	var many [][]byte
	for number := range 500 {
		many = append(many, fmt.Appendf(nil, "many%d", number))
	}
	must(t, raw.BatchDelete(f.ctx, many))
	if deleted := strings.Count(f.followRaw(start, highest)(), "DELETE many"); deleted != len(many) {
		t.Fatalf("%d deletions of a large batch", deleted)
	}
}

package beside

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

var (
	kvRange    = call{"etcdserverpb.KV/Range", "kv/range"}
	kvPut      = call{"etcdserverpb.KV/Put", "kv/put"}
	kvDelete   = call{"etcdserverpb.KV/DeleteRange", "kv/deleterange"}
	kvTxn      = call{"etcdserverpb.KV/Txn", "kv/txn"}
	kvCompact  = call{"etcdserverpb.KV/Compact", "kv/compaction"}
	watch      = call{"etcdserverpb.Watch/Watch", "watch"}
	grant      = call{"etcdserverpb.Lease/LeaseGrant", "lease/grant"}
	revoke     = call{"etcdserverpb.Lease/LeaseRevoke", "kv/lease/revoke"}
	keepAlive  = call{"etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive"}
	timeToLive = call{"etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive"}
	leases     = call{"etcdserverpb.Lease/LeaseLeases", "lease/leases"}
	moveLeader = call{"etcdserverpb.Maintenance/MoveLeader", "maintenance/transfer-leadership"}
	lockLock   = call{"v3lockpb.Lock/Lock", "lock/lock"}
	unlock     = call{"v3lockpb.Lock/Unlock", "lock/unlock"}
	campaign   = call{"v3electionpb.Election/Campaign", "election/campaign"}
	proclaim   = call{"v3electionpb.Election/Proclaim", "election/proclaim"}
	leader     = call{"v3electionpb.Election/Leader", "election/leader"}
	observe    = call{"v3electionpb.Election/Observe", "election/observe"}
	resign     = call{"v3electionpb.Election/Resign", "election/resign"}
)

// essence is an answer without what differs between any two servers.
func essence(answer object) string {
	drop(answer, "cluster_id", "member_id", "raft_term")
	// Pontoon repeats a refusal's text as etcd 3.5 does.
	if answer["error"] == answer["message"] {
		delete(answer, "error")
	}
	if answer["grantedTTL"] != nil {
		answer["TTL"] = "running"
	}
	// etcd takes these lists from maps.
	for _, unordered := range []string{"keys", "leases"} {
		items, _ := answer[unordered].([]any)
		slices.SortFunc(items, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	}
	return string(must(json.Marshal(answer)))
}

// drop removes fields, at any depth.
func drop(value any, names ...string) {
	switch value := value.(type) {
	case object:
		for _, name := range names {
			delete(value, name)
		}
		for _, field := range value {
			drop(field, names...)
		}
	case []any:
		for _, item := range value {
			drop(item, names...)
		}
	}
}

func revisionOf(answer object) int64 {
	header, _ := answer["header"].(object)
	revision, _ := strconv.ParseInt(fmt.Sprint(header["revision"]), 10, 64)
	return revision
}

// dice make requests about few keys and leases, so that the requests meet.
type dice struct {
	*rand.Rand
	revision int64
}

func pick[T any](d *dice, choices ...T) T { return choices[d.IntN(len(choices))] }

func (d *dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// sometimes gives the value once in n times, else zero.
func sometimes[T any](d *dice, n int, value T) (zero T) {
	if d.oneIn(n) {
		return value
	}
	return zero
}

func (d *dice) key() []byte {
	if d.oneIn(60) {
		return nil
	}
	return []byte(pick(d, "a", "a/1", "a/2", "b", "b\x00", "c", "d", "\xfb\xff"))
}

func (d *dice) end() []byte   { return []byte(pick(d, "", "", "", "\x00", "a0", "c", "z")) }
func (d *dice) value() []byte { return []byte(pick(d, "", "1", "2", "\xff\xfe?>")) }
func (d *dice) lease() int64  { return pick[int64](d, 1, 26, 1<<62) }

// near is about the newest revision. It is at least 1: until its first compaction, etcd has rules of
// its own for lower numbers.
func (d *dice) near() int64 { return max(1, d.revision+1-d.Int64N(12)) }

func (d *dice) read() *pb.RangeRequest {
	read := &pb.RangeRequest{
		Key: d.key(), RangeEnd: d.end(), Limit: sometimes(d, 3, d.Int64N(4)), Revision: sometimes(d, 4, d.near()),
		SortOrder:  sometimes(d, 2, pb.RangeRequest_SortOrder(d.IntN(3))),
		SortTarget: sometimes(d, 2, pb.RangeRequest_SortTarget(d.IntN(5))),
		KeysOnly:   d.oneIn(5), CountOnly: d.oneIn(8),
		MinModRevision: sometimes(d, 8, d.near()), MaxModRevision: sometimes(d, 8, d.near()),
		MinCreateRevision: sometimes(d, 8, d.near()), MaxCreateRevision: sometimes(d, 8, d.near()),
	}
	// With a target but no order, etcd applies the limit before it sorts. Pontoon sorts first.
	if read.SortOrder == pb.RangeRequest_NONE && read.SortTarget != pb.RangeRequest_KEY {
		read.Limit = 0
	}
	return read
}

func (d *dice) put() *pb.PutRequest {
	return &pb.PutRequest{
		Key: d.key(), Value: d.value(), Lease: sometimes(d, 4, d.lease()),
		PrevKv: d.oneIn(2), IgnoreValue: d.oneIn(12), IgnoreLease: d.oneIn(12),
	}
}

func (d *dice) deletion() *pb.DeleteRangeRequest {
	return &pb.DeleteRangeRequest{Key: d.key(), RangeEnd: sometimes(d, 2, d.end()), PrevKv: d.oneIn(2)}
}

func (d *dice) compare() *pb.Compare {
	compare := pick(d,
		&pb.Compare{Target: pb.Compare_VERSION, TargetUnion: &pb.Compare_Version{Version: d.Int64N(3)}},
		&pb.Compare{Target: pb.Compare_CREATE, TargetUnion: &pb.Compare_CreateRevision{CreateRevision: sometimes(d, 2, d.near())}},
		&pb.Compare{Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: d.near()}},
		&pb.Compare{Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: d.value()}},
		&pb.Compare{Target: pb.Compare_LEASE, TargetUnion: &pb.Compare_Lease{Lease: sometimes(d, 2, d.lease())}})
	compare.Key, compare.RangeEnd, compare.Result = d.key(), d.end(), pb.Compare_CompareResult(d.IntN(4))
	return compare
}

func (d *dice) txn(depth int) *pb.TxnRequest {
	ops := func() (ops []*pb.RequestOp) {
		for range d.IntN(4 - depth) {
			op := pick(d,
				&pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: d.read()}},
				&pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: d.put()}},
				&pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: d.deletion()}})
			// If both the key and the lease are missing, etcd 3.7 names the lease and Pontoon the key.
			if put := op.GetRequestPut(); put.GetIgnoreValue() {
				put.Lease = 0
			}
			if d.oneIn(8) {
				op.Request = &pb.RequestOp_RequestTxn{RequestTxn: d.txn(depth + 1)}
			}
			ops = append(ops, op)
		}
		return ops
	}
	txn := &pb.TxnRequest{Success: ops(), Failure: ops()}
	for range d.IntN(3) {
		txn.Compare = append(txn.Compare, d.compare())
	}
	return txn
}

// contest is a call of Lock or Election that does not wait: each lease has a name of its own.
func (d *dice) contest() (call, proto.Message) {
	lease := d.lease()
	name := fmt.Appendf(nil, "name-%d", lease)
	key := fmt.Appendf(nil, "%s/%x", name, lease)
	place := &election.LeaderKey{Name: name, Key: key, Rev: d.near(), Lease: lease}
	if d.oneIn(10) {
		place = nil
	}
	switch d.IntN(6) {
	case 0:
		return lockLock, &lock.LockRequest{Name: name, Lease: lease}
	case 1:
		return unlock, &lock.UnlockRequest{Key: pick(d, key, key, key, nil)}
	case 2:
		return campaign, &election.CampaignRequest{Name: name, Lease: lease, Value: d.value()}
	case 3:
		return proclaim, &election.ProclaimRequest{Leader: place, Value: d.value()}
	case 4:
		return resign, &election.ResignRequest{Leader: place}
	}
	return leader, &election.LeaderRequest{Name: name}
}

func (d *dice) request() (call, proto.Message) {
	switch n := d.IntN(100); {
	case n < 20:
		return kvRange, d.read()
	case n < 45:
		return kvPut, d.put()
	case n < 50:
		return kvDelete, d.deletion()
	case n < 70:
		return kvTxn, d.txn(0)
	case n < 72:
		return kvCompact, &pb.CompactionRequest{Revision: d.near(), Physical: true}
	case n < 76:
		return grant, &pb.LeaseGrantRequest{ID: d.lease(), TTL: pick[int64](d, 3600, 7200, 1<<40)}
	case n < 78:
		return revoke, &pb.LeaseRevokeRequest{ID: d.lease()}
	case n < 80:
		return keepAlive, &pb.LeaseKeepAliveRequest{ID: d.lease()}
	case n < 83:
		return timeToLive, &pb.LeaseTimeToLiveRequest{ID: d.lease(), Keys: d.oneIn(2)}
	case n < 84:
		return leases, &pb.LeaseLeasesRequest{}
	}
	return d.contest()
}

// lastKey is written behind each seed's calls, and lies in the range of its watch.
const lastKey = "y"

// watched opens a watch, and returns a function that gives its events up to the put of lastKey.
// The servers may group events differently.
func watched(ctx context.Context, d door, create *pb.WatchCreateRequest) func() []string {
	next := d.open(ctx, watch, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	events := []string{essence(next())}
	heard := make(chan struct{})
	go func() {
		defer close(heard)
		for answer := next(); answer["header"] != nil; answer = next() {
			list, _ := answer["events"].([]any)
			for _, event := range list {
				events = append(events, essence(event.(object)))
				if event := event.(object); event["type"] == nil && event["kv"].(object)["key"] == "eQ==" {
					return
				}
			}
		}
	}()
	return func() []string { <-heard; return events }
}

func variable(name string, usual uint64) uint64 {
	if text := os.Getenv(name); text != "" {
		return must(strconv.ParseUint(text, 10, 64))
	}
	return usual
}

// SEED is the first seed, and SEEDS their number. Each seed begins with the keys that the last left.
func TestSeededCallsGetEqualAnswers(t *testing.T) {
	throughBothDoors(t, func(t *testing.T, etcd, pontoon door) {
		first, calls, refusals := variable("SEED", 1), 0, 0
		d := &dice{revision: 1}
		for seed := first; seed < first+variable("SEEDS", 5); seed++ {
			d.Rand = rand.New(rand.NewPCG(seed, 0))
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			create := &pb.WatchCreateRequest{
				Key: []byte(pick(d, "\x00", "b")), RangeEnd: []byte(pick(d, "\x00", "z")), WatchId: d.Int64N(3),
				Filters: sometimes(d, 4, []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NODELETE}),
			}
			wantedEvents, gotEvents := watched(ctx, etcd, create), watched(ctx, pontoon, create)
			both := func(c call, request proto.Message) {
				wanted, got := ask(etcd, c, request), ask(pontoon, c, request)
				d.revision = max(d.revision, revisionOf(wanted))
				if calls++; wanted["code"] != nil {
					refusals++
				}
				// With keys_only, etcd 3.7 leaves out leases as well as values.
				if strings.Contains(fmt.Sprint(request), "keys_only") {
					drop([]any{wanted, got}, "lease")
				}
				if essence(wanted) != essence(got) {
					t.Errorf("seed %d: %s %v\netcd:    %s\nPontoon: %s", seed, c.path, request, essence(wanted), essence(got))
				}
				if revisionOf(wanted) != revisionOf(got) && t.Failed() {
					t.FailNow()
				}
			}
			for range 200 {
				both(d.request())
			}
			both(kvPut, &pb.PutRequest{Key: []byte(lastKey)})
			if wanted, got := wantedEvents(), gotEvents(); !slices.Equal(wanted, got) || len(got) < 2 {
				t.Fatalf("seed %d: watch %v\netcd:    %s\nPontoon: %s", seed, create, wanted, got)
			}
			cancel()
		}
		t.Logf("%d calls, %d of them refused, up to revision %d", calls, refusals, d.revision)
		if refusals*2 > calls {
			t.Fatal("most calls fail at the first check")
		}
	})
}

package beside

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	election "go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	lock "go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"
)

// story is a series of calls to one server, some of which wait for each other.
type story struct {
	*testing.T
	door
	ctx  context.Context
	told []string
}

func (s *story) note(answer object) object {
	if answer == nil {
		s.Fatalf("no answer after %s", s.told)
	}
	s.told = append(s.told, essence(answer))
	return answer
}

// contenders waits until a name has so many keys.
func (s *story) contenders(name string, count int) {
	request := &pb.RangeRequest{Key: []byte(name + "/"), RangeEnd: []byte(name + "0")}
	until(s.T, fmt.Sprint(count, " contenders"), func() bool {
		keys, _ := ask(s, kvRange, request)["kvs"].([]any)
		return len(keys) == count
	})
}

// tell runs a story on both servers, with the leases 1 to 5, and compares what was noted.
func tell(t *testing.T, plot func(s *story)) {
	throughBothDoors(t, func(t *testing.T, etcd, pontoon door) {
		run := func(d door) []string {
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			for lease := range int64(5) {
				ask(d, grant, &pb.LeaseGrantRequest{ID: lease + 1, TTL: 3600})
			}
			s := &story{T: t, door: d, ctx: ctx}
			plot(s)
			return s.told
		}
		if wanted, got := run(etcd), run(pontoon); !slices.Equal(wanted, got) {
			t.Fatalf("etcd:\n%s\nPontoon:\n%s", strings.Join(wanted, "\n"), strings.Join(got, "\n"))
		}
	})
}

func TestALockIsSharedWithGosMutex(t *testing.T) {
	tell(t, func(s *story) {
		client := must(clientv3.New(clientv3.Config{Endpoints: []string{s.address()}, Logger: zap.NewNop()}))
		defer client.Close()
		mutex := concurrency.NewMutex(must(concurrency.NewSession(client, concurrency.WithLease(1))), "l")
		if err := mutex.Lock(s.ctx); err != nil {
			s.Fatal(err)
		}
		join := func(ctx context.Context, lease int64) func() object {
			answer := s.open(ctx, lockLock, &lock.LockRequest{Name: []byte("l"), Lease: lease})
			s.contenders("l", int(lease))
			return answer
		}
		impatient, giveUp := context.WithCancel(s.ctx)
		_, expired, patient := join(impatient, 2), join(s.ctx, 3), join(s.ctx, 4)
		giveUp()
		s.contenders("l", 3)
		s.note(ask(s, revoke, &pb.LeaseRevokeRequest{ID: 3}))
		s.note(object{"unlocked": fmt.Sprint(mutex.Unlock(s.ctx))})
		s.note(expired())
		s.note(patient())
		s.note(object{"tried": fmt.Sprint(mutex.TryLock(s.ctx))})
		s.note(ask(s, unlock, &lock.UnlockRequest{Key: []byte("l/4")}))
		s.note(object{"tried": fmt.Sprint(mutex.TryLock(s.ctx))})
	})
}

func TestAnObserverHearsEachLeaderAndValue(t *testing.T) {
	tell(t, func(s *story) {
		name := []byte("e")
		stand := func(lease int64, value string) func() object {
			return s.open(s.ctx, campaign, &election.CampaignRequest{Name: name, Lease: lease, Value: []byte(value)})
		}
		observed := s.open(s.ctx, observe, &election.LeaderRequest{Name: name})
		first := &election.LeaderKey{Name: name, Key: []byte("e/1"), Lease: 1}
		first.Rev = revisionOf(s.note(stand(1, "first")()))
		s.note(observed())
		second := stand(2, "second")
		s.contenders("e", 2)
		s.note(ask(s, proclaim, &election.ProclaimRequest{Leader: first, Value: []byte("again")}))
		s.note(observed())
		s.note(ask(s, resign, &election.ResignRequest{Leader: first}))
		s.note(second())
		s.note(observed())
		s.note(ask(s, proclaim, &election.ProclaimRequest{Leader: first}))
		s.note(ask(s, revoke, &pb.LeaseRevokeRequest{ID: 2}))
		s.note(ask(s, leader, &election.LeaderRequest{Name: name}))
		s.note(stand(3, "third")())
		s.note(observed())
	})
}

func TestAStrangerIsNoLeader(t *testing.T) {
	if os.Getenv("PONTOON_NODES") != "" {
		t.Skip("the node that is asked may not lead")
	}
	tell(t, func(s *story) { s.note(ask(s, moveLeader, &pb.MoveLeaderRequest{TargetID: 12345})) })
}

func TestJSONAsPeopleWriteIt(t *testing.T) {
	etcd, pontoon := gateway(startEtcd(t)), gateway(startPontoon(t))
	// The words of a parser are its own.
	parsed := func(answer string) string {
		status, body, _ := strings.Cut(answer, " ")
		var message object
		if json.Unmarshal([]byte(body), &message) != nil {
			return answer
		}
		if status == "400" && !strings.HasPrefix(fmt.Sprint(message["message"]), "etcdserver") {
			return fmt.Sprint(status, message["code"])
		}
		return status + essence(message)
	}
	for _, line := range []string{
		`POST /v3/kv/put {"key": "YQ", "value": "-_8", "retry": null, "unknown": {"a": [1, "}"]}}`,
		`POST /v3beta/kv/put {"key": "Yg==", "value": "+/8=", "prevKv": true, "lease": null}`,
		`POST /v3/kv/range {"key": "AA==", "rangeEnd": "AA==", "limit": 1, "sort_order": "DESCEND"}`,
		`POST /v3/kv/range {"key": "AA==", "range_end": "AA==", "limit": "2"}`,
		`POST /v3/kv/range {"key": "YQ==", "revision": 99}`,
		`POST /v3/kv/txn {"compare": [{"key": "Yw==", "target": "CREATE", "create_revision": "0"}]}`,
		`POST /v3/kv/txn {"compare": [{"key": "Yw==", "version": 0, "mod_revision": 0}]}`,
		`POST /v3/kv/txn `,
		`POST /v3/kv/range `,
		`POST /v3/kv/range {`,
		`POST /v3/kv/range []`,
		`POST /v3/kv/range {"key": "a b"}`,
		`POST /v3/kv/range {"key": 1}`,
		`POST /v3/kv/range {"key": "YQ==", "limit": 1.5}`,
		`POST /v3/kv/range {"key": "YQ==", "limit": "99999999999999999999"}`,
		`POST /v3/lease/grant {"TTL": 600, "ID": 7}`,
		`POST /v3/kv/lease/leases `,
		`POST /v3/lease/revoke {"id": 7}`,
		`POST /v3/kv/lease/timetolive {"ID": "8"}`,
		`POST /v3/auth/authenticate {"name": "root", "password": "secret"}`,
		`POST /v3/kv/nothing {}`,
		`GET /v3/kv/range `,
		`GET /health `,
		`GET /health?serializable=true&exclude=NOSPACE `,
		`POST /health `,
		`GET /livez `,
		`GET /livez?verbose `,
		`GET /readyz `,
		`GET /readyz/linearizable_read `,
		`GET /livez/serializable_read `,
	} {
		words := strings.SplitN(line, " ", 3)
		wanted, got := etcd.send(words[0], words[1], words[2]), pontoon.send(words[0], words[1], words[2])
		if parsed(wanted) != parsed(got) {
			t.Errorf("%s\netcd:    %s\nPontoon: %s", line, wanted, got)
		}
	}
	// etcd takes a misspelt name for the default.
	got := pontoon.send("POST", "/v3/kv/range", `{"key": "YQ==", "sort_order": "SIDEWAYS"}`)
	if !strings.HasPrefix(got, "400 ") || !strings.Contains(got, "sort_order") {
		t.Errorf("a misspelt order is not refused: %s", got)
	}
}

//go:build logins

package interop

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

// These tests share the cluster of interop/logins/cluster.sh, which lists the users.

// refusedWithin leaves room for a busy machine. A client that retries takes twenty seconds.
const refusedWithin = 2 * time.Second

// cluster opens its clients as the user "shop".
func cluster(t *testing.T) *server {
	first, _, _ := strings.Cut(os.Getenv("PONTOON_LOGINS"), ",")
	return &server{t: t, addr: first, apiVersion: os.Getenv("PONTOON_API"), log: os.Stderr}
}

func (s *server) openTxnAs(user string) *txnkv.Client {
	folder := os.Getenv("PONTOON_TLS") + "/"
	defer config.UpdateGlobal(func(c *config.Config) {
		c.Security = config.NewSecurity(folder+"ca.pem", folder+user+".pem", folder+user+".key", nil)
	})()
	return s.openTxn()
}

// expectRefused runs calls that must each end at once, with the user's name.
func expectRefused(t *testing.T, user string, calls map[string]func(context.Context) error) {
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			err := call(testContext(t))
			took := time.Since(began)
			if err == nil || !strings.Contains(err.Error(), user) || took > refusedWithin {
				t.Fatalf("after %v: %v", took, err)
			}
			t.Logf("after %v: %v", took, err)
		})
	}
}

func errorOf[T any](_ T, err error) error { return err }

func scanError(_, _ [][]byte, err error) error { return err }

var (
	ownStart, ownEnd = []byte("key-"), []byte("key.")
	foreign          = []byte("other")
)

func TestLoginsRawWithinThePrefix(t *testing.T) {
	ctx, c, keys := testContext(t), cluster(t).open(), numberedTo(doomedKeys)
	must(t, c.BatchPut(ctx, keys[1:], keys[1:]))
	must(t, c.Put(ctx, keys[0], keys[0]))
	value, err := c.Get(ctx, keys[7])
	must(t, err)
	values, err := c.BatchGet(ctx, keys)
	must(t, err)
	if string(value) != string(keys[7]) || fmt.Sprint(values) != fmt.Sprint(keys) {
		t.Fatalf("%q, %q", value, values)
	}
	for _, end := range [][]byte{ownEnd, nil} {
		found, _, err := c.Scan(ctx, ownStart, end, 100)
		if err != nil || fmt.Sprint(found) != fmt.Sprint(keys) {
			t.Errorf("up to %q: %q, %v", end, found, err)
		}
	}
	found, _, err := c.ReverseScan(ctx, ownEnd, ownStart, 100)
	if err != nil || len(found) != len(keys) {
		t.Errorf("backwards: %q, %v", found, err)
	}
	must(t, c.DeleteRange(ctx, ownStart, ownEnd))
	if found, _, err = c.Scan(ctx, ownStart, ownEnd, 100); err != nil || len(found) != 0 {
		t.Errorf("after the deletion: %q, %v", found, err)
	}
}

func TestLoginsRawRefusals(t *testing.T) {
	c, mixed := cluster(t).open(), [][]byte{numbered(0), foreign}
	expectRefused(t, "shop", map[string]func(context.Context) error{
		"put":          func(ctx context.Context) error { return c.Put(ctx, foreign, foreign) },
		"get":          func(ctx context.Context) error { return errorOf(c.Get(ctx, foreign)) },
		"batch get":    func(ctx context.Context) error { return errorOf(c.BatchGet(ctx, mixed)) },
		"batch put":    func(ctx context.Context) error { return c.BatchPut(ctx, mixed, mixed) },
		"scan":         func(ctx context.Context) error { return scanError(c.Scan(ctx, ownStart, foreign, 100)) },
		"delete range": func(ctx context.Context) error { return c.DeleteRange(ctx, foreign, []byte("p")) },
	})
}

// fill gives all doomed keys a value, in two regions, and returns once no key is locked.
func fill(t *testing.T, ctx context.Context, s *server, how, value string) {
	root := s.openTxnAs("root")
	splitAt(t, ctx, root, numbered(doomedKeys/2))
	txn := begin(t, s.openTxn())
	ways()[how](txn)
	if txn.IsPessimistic() {
		must(t, txn.LockKeysWithWaitTime(ctx, kv.LockAlwaysWait, numberedTo(doomedKeys)...))
	}
	for _, key := range numberedTo(doomedKeys) {
		must(t, txn.Set(key, []byte(value)))
	}
	must(t, txn.Commit(ctx))
	untilNoLocks(t, ctx, root)
}

const plainly = "pessimistic=false async=false 1pc=false causal=false"

// expectScan scans from a doomed key on, and wants one value in all keys.
func expectScan(t *testing.T, c *txnkv.Client, first int, end []byte, want string) {
	t.Helper()
	from, err := now(t, c).Iter(numbered(first), end)
	_, values := drain(t, from, err, 100)
	if fmt.Sprintf("%s", values) != "["+strings.TrimSpace(strings.Repeat(want+" ", doomedKeys-first))+"]" {
		t.Fatalf("from key %d on: %s, wanted %s", first, values, want)
	}
}

func TestLoginsTxnWithinThePrefix(t *testing.T) {
	s, ctx := cluster(t), testContext(t)
	c := s.openTxn()
	for how := range ways() {
		fill(t, ctx, s, how, how)
		expectIn(t, ctx, now(t, c), string(numbered(7)), how)
		expectScan(t, c, 0, ownEnd, how)
	}
	fill(t, ctx, s, plainly, "last")
	expectScan(t, c, 0, nil, "last")
	found, err := batchGet(ctx, now(t, c), numberedTo(doomedKeys))
	if err != nil || len(found) != doomedKeys {
		t.Fatalf("%d keys, %v", len(found), err)
	}
}

func commitOf(t *testing.T, c *txnkv.Client, keys ...[]byte) func(context.Context) error {
	txn := begin(t, c)
	for _, key := range keys {
		must(t, txn.Set(key, []byte("refused")))
	}
	return txn.Commit
}

func TestLoginsTxnRefusals(t *testing.T) {
	s, ctx := cluster(t), testContext(t)
	fill(t, ctx, s, plainly, "old")
	c, mixed := s.openTxn(), [][]byte{numbered(0), foreign}
	snapshot, locker := now(t, c), begin(t, c)
	locker.SetPessimistic(true)
	expectRefused(t, "shop", map[string]func(context.Context) error{
		"get":          func(ctx context.Context) error { return errorOf(get(ctx, snapshot, foreign)) },
		"batch get":    func(ctx context.Context) error { return errorOf(batchGet(ctx, snapshot, mixed)) },
		"scan":         func(context.Context) error { return errorOf(snapshot.Iter(foreign, []byte("p"))) },
		"lock":         func(ctx context.Context) error { return locker.LockKeysWithWaitTime(ctx, kv.LockAlwaysWait, foreign) },
		"commit":       commitOf(t, c, foreign),
		"mixed commit": commitOf(t, c, mixed...),
	})
	expectRefused(t, "reader", map[string]func(context.Context) error{
		"commit of a reader": commitOf(t, s.openTxnAs("reader"), numbered(30)),
	})
	expectScan(t, c, 0, ownEnd, "old")
}

func TestLoginsLocksOfADeadWriter(t *testing.T) {
	for _, c := range []struct{ step, way, answer string }{
		{"prewritten", "optimistic", "old"},
		{"committed", "pessimistic", "new"},
		{"committed", "optimistic+async", "new"},
	} {
		for user, first := range map[string]int{"client": 0, "reader": 30} {
			t.Run(fmt.Sprintf("%s-%s/%s", c.step, c.way, user), func(t *testing.T) {
				s, ctx := cluster(t), testContext(t)
				fill(t, ctx, s, plainly, "old")
				doom(s, c.step, c.way).killAt(c.step)
				if left := scanLocks(t, ctx, s.openTxnAs("root")); len(left) < doomedKeys/2 {
					t.Fatalf("only %d locks", len(left))
				}
				reader := s.openTxnAs(user)
				expectIn(t, ctx, now(t, reader), string(numbered(35)), c.answer)
				expectScan(t, reader, first, []byte("key-0000004"), c.answer)
			})
		}
	}
}

func TestKeyspaceLogins(t *testing.T) {
	ctx, at, v2 := testContext(t), []string{cluster(t).addr}, kvrpcpb.APIVersion_V2
	open := func(keyspace string) (*rawkv.Client, *txnkv.Client) {
		raw, err := rawkv.NewClientWithOpts(ctx, at,
			rawkv.WithSecurity(security()), rawkv.WithAPIVersion(v2), rawkv.WithKeyspace(keyspace))
		must(t, err)
		txn, err := txnkv.NewClient(at, txnkv.WithAPIVersion(v2), txnkv.WithKeyspace(keyspace))
		must(t, err)
		t.Cleanup(func() { _, _ = raw.Close(), txn.Close() })
		return raw, txn
	}
	raw, txn := open("shop")
	must(t, raw.Put(ctx, foreign, foreign))
	if keys, _, err := raw.Scan(ctx, nil, nil, 100); err != nil || len(keys) != 1 {
		t.Fatalf("%q, %v", keys, err)
	}
	write(t, ctx, txn, "a", "1", "z", "2")
	from, err := now(t, txn).Iter(nil, nil)
	if keys, _ := drain(t, from, err, 100); len(keys) != 2 {
		t.Fatalf("%q", keys)
	}
	raw, txn = open("bank")
	snapshot := now(t, txn)
	expectRefused(t, "shop", map[string]func(context.Context) error{
		"raw put":  func(ctx context.Context) error { return raw.Put(ctx, foreign, foreign) },
		"raw scan": func(ctx context.Context) error { return scanError(raw.Scan(ctx, nil, nil, 100)) },
		"get":      func(ctx context.Context) error { return errorOf(get(ctx, snapshot, foreign)) },
		"scan":     func(context.Context) error { return errorOf(snapshot.Iter(nil, nil)) },
		"commit":   commitOf(t, txn, foreign),
	})
}

package interop

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"
	"github.com/tikv/client-go/v2/kv"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/tikv"
	"github.com/tikv/client-go/v2/tikvrpc"
)

// Every read call, against the damaged files that interop/damage.sh makes.
func TestReadsOfDamagedFilesFail(t *testing.T) {
	if nodeCount(t) > 1 {
		t.Skip("the damaged copy must be the only one")
	}
	s := start(t, "2")
	s.kill()
	if out, err := exec.Command("../damage.sh", s.folder, s.addr, s.apiVersion).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	s.launch()
	for _, file := range []string{"sst-", "blob-"} {
		readDamagedRaw(t, s, "raw-"+file)
		readDamagedTxn(t, s, "txn-"+file)
	}
}

func damagedKeys(prefix string) (keys [][]byte, lower, upper []byte) {
	for i := 0; i < 100; i++ {
		keys = append(keys, []byte(fmt.Sprintf("%s%02d", prefix, i)))
	}
	return keys, []byte(prefix), []byte(prefix + "z")
}

func expectDamage(t *testing.T, call string, err error) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), "Corruption") {
		t.Errorf("%s does not report the damage: %v", call, err)
	}
}

func readDamagedRaw(t *testing.T, s *server, prefix string) {
	ctx, c := testContext(t), s.open().SetAtomicForCAS(true)
	keys, lower, upper := damagedKeys(prefix)
	_, err := c.Get(ctx, keys[50])
	expectDamage(t, prefix+"Get", err)
	_, err = c.BatchGet(ctx, keys)
	expectDamage(t, prefix+"BatchGet", err)
	_, err = c.GetKeyTTL(ctx, keys[50])
	expectDamage(t, prefix+"GetKeyTTL", err)
	_, err = c.Checksum(ctx, lower, upper)
	expectDamage(t, prefix+"Checksum", err)
	_, _, err = c.CompareAndSwap(ctx, keys[50], nil, []byte("new"))
	expectDamage(t, prefix+"CompareAndSwap", err)
	_, _, err = c.Scan(ctx, lower, upper, 100)
	expectDamage(t, prefix+"Scan", err)
	_, _, err = c.ReverseScan(ctx, upper, lower, 100)
	expectDamage(t, prefix+"ReverseScan", err)
	// A scan of keys may do without the damaged value.
	if found, _, err := c.Scan(ctx, lower, upper, 100, rawkv.ScanKeyOnly()); err != nil || len(found) != 100 {
		expectDamage(t, prefix+"Scan of keys", err)
	}
	expectValue(t, ctx, c, keys[10], []byte(strings.Repeat("v", 200)))
}

func countRows(rows iterator, err error) (count int, _ error) {
	for ; err == nil && rows.Valid(); err = rows.Next() {
		count++
	}
	return count, err
}

func readDamagedTxn(t *testing.T, s *server, prefix string) {
	ctx, c := testContext(t), s.openTxn()
	keys, lower, upper := damagedKeys(prefix)
	_, err := get(ctx, now(t, c), keys[50])
	expectDamage(t, prefix+"Get", err)
	_, err = batchGet(ctx, now(t, c), keys)
	expectDamage(t, prefix+"BatchGet", err)
	_, err = countRows(now(t, c).Iter(lower, upper))
	expectDamage(t, prefix+"Iter", err)
	_, err = countRows(snapshotReverse(now(t, c), upper))
	expectDamage(t, prefix+"IterReverse", err)
	onlyKeys := now(t, c)
	onlyKeys.SetKeyOnly(true)
	if count, err := countRows(onlyKeys.Iter(lower, upper)); err != nil || count != 100 {
		expectDamage(t, prefix+"Iter of keys", err)
	}
	txn := pessimistic(t, c)
	locks := kv.NewLockCtx(timestamp(t, c), kv.LockAlwaysWait, time.Now())
	locks.InitReturnValues(1)
	expectDamage(t, prefix+"LockKeys", txn.LockKeys(ctx, locks, keys[50]))
	must(t, txn.Rollback())
	expectIn(t, ctx, now(t, c), string(keys[10]), strings.Repeat("v", 200))

	// The lock resolver reads only this error of the call. Without it the transaction is rolled back.
	// Blob files play no part in the call.
	if prefix == "txn-sst-" {
		backoff := tikv.NewBackofferWithVars(ctx, 20000, nil)
		place, err := c.GetRegionCache().LocateKey(backoff, keys[50])
		must(t, err)
		check := &kvrpcpb.CheckSecondaryLocksRequest{Keys: keys[50:51], StartVersion: 1}
		_, err = c.SendReq(backoff, tikvrpc.NewRequest(tikvrpc.CmdCheckSecondaryLocks, check), place.Region, time.Minute)
		expectDamage(t, "CheckSecondaryLocks", err)
	}
}

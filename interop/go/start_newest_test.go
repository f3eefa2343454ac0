//go:build newest

package interop

import (
	"context"
	"os"
	"testing"
	"time"

	pd "github.com/tikv/pd/client"
	"github.com/tikv/pd/client/opt"

	"github.com/tikv/client-go/v2/txnkv"
)

// startsWithin is what a program may wait before its first transaction.
const startsWithin = 200 * time.Millisecond

// inTime checks that limit in the suite go-latency, which runs while the machine has no other work.
func inTime(t *testing.T, what string, took time.Duration) {
	t.Helper()
	t.Logf("%s took %v", what, took)
	if os.Getenv("LATENCY") != "" && took > startsWithin {
		t.Fatalf("%s may take %v", what, startsWithin)
	}
}

func TestNewestProgramsStartAtOnce(t *testing.T) {
	s := start(t, "1")
	best := time.Hour
	for range 5 {
		began := time.Now()
		client, err := txnkv.NewClient([]string{s.addr})
		must(t, err)
		_, err = client.GetTimestamp(context.Background())
		must(t, err)
		best = min(best, time.Since(began))
		must(t, client.Close())
	}
	inTime(t, "the quickest of five starts", best)
}

// The calls that resource control makes at its start, and other services of the placement driver.
func TestNewestMetaStorage(t *testing.T) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	s := start(t, "1")
	client, err := pd.NewClientWithContext(ctx, []string{s.addr}, placementSecurity())
	must(t, err)
	defer client.Close()
	began := time.Now()
	response, err := client.Get(ctx, []byte("resource_group/controller"))
	must(t, err)
	inTime(t, "the first get", time.Since(began))
	if len(response.Kvs) != 0 || response.Header.Revision != 1 {
		t.Fatalf("%v", response)
	}
	revision := opt.WithRev(response.Header.Revision + 1)
	events, err := client.Watch(ctx, []byte("resource_group/"), opt.WithPrefix(), revision)
	must(t, err)
	_, err = client.Put(ctx, []byte("resource_group/settings/a"), []byte("1"))
	must(t, err)
	told := <-events
	if len(told) != 1 || string(told[0].Kv.Value) != "1" {
		t.Fatalf("told %v", told)
	}
}

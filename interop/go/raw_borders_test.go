package interop

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// ctl runs pontoon ctl, and returns all that it prints and whether it succeeds.
func (s *server) ctl(arguments ...string) (string, bool) {
	arguments = append([]string{"ctl", "--addr", s.addr}, arguments...)
	output, err := exec.Command(os.Getenv("PONTOON"), arguments...).CombinedOutput()
	return string(output), err == nil
}

// until waits for a state of the server.
func (s *server) until(what string, holds func() bool) {
	s.t.Helper()
	looks := time.NewTicker(50 * time.Millisecond)
	defer looks.Stop()
	for began := time.Now(); !holds(); <-looks.C {
		if time.Since(began) > startTimeout {
			s.t.Fatalf("not in time: %s", what)
		}
	}
}

func TestRawBordersAreNamedOnceTransactionsComeAndOneCommandMendsThem(t *testing.T) {
	if os.Getenv("PONTOON_TLS") != "" {
		t.Skip("ctl is run without certificates")
	}
	s := start(t, "1")
	ctx, raw := testContext(t), s.open()
	putNumbered(t, ctx, raw, 0, 30)
	s.splitRawAt(ctx, numbered(10), numbered(20))
	s.until("raw keys alone are healthy", func() bool { _, ok := s.ctl("health"); return ok })

	client := s.openTxn()
	write := func() error {
		txn := begin(t, client)
		must(t, txn.Set([]byte("z"), []byte("1")))
		return txn.Commit(ctx)
	}
	if write() == nil {
		t.Fatal("the client has read a raw border")
	}
	if said, ok := s.ctl("health"); ok || !strings.Contains(said, "pontoon ctl mend-borders") {
		t.Fatalf("health says: %s", said)
	}
	s.until("the log warns", func() bool { return strings.Contains(s.readLog(), "mend-borders") })

	if said, ok := s.ctl("mend-borders"); !ok {
		t.Fatal(said)
	}
	must(t, write())
	s.until("healthy again", func() bool { _, ok := s.ctl("health"); return ok })
	expectValue(t, ctx, raw, numbered(15), numbered(15))
	if regions := fmt.Sprint(s.regions()); strings.Contains(regions, "6B6579") {
		t.Fatalf("a raw border is left: %s", regions)
	}
}

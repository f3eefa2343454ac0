//go:build newest

package interop

import (
	"bufio"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// launchNode starts one node of a cluster, and returns once /ready answers.
func (s *server) launchNode(join string) {
	arguments := []string{"start", "--listen", s.addr, "--data-dir", s.folder}
	if join != "" {
		arguments = append(arguments, "--join", join)
	}
	s.command = exec.Command(os.Getenv("PONTOON"), arguments...)
	s.command.Stderr = s.log
	s.command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := s.command.StdoutPipe()
	must(s.t, err)
	must(s.t, s.command.Start())
	line, _ := bufio.NewReader(out).ReadString('\n')
	if s.addr = listenAddress(line); !strings.HasPrefix(s.addr, "127.0.0.1:") {
		s.t.Fatalf("no ready line but %q", line)
	}
	s.until("the node is ready", func() bool {
		answer, err := placement.Get("http://" + s.addr + "/ready")
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	})
}

// Nodes are restarted as under Kubernetes: the next one as soon as /ready answers.
func TestNewestRestartsByReadinessAlone(t *testing.T) {
	if os.Getenv("LATENCY") == "" {
		t.Skip("a limit of latency: ./x interop go-latency")
	}
	var nodes []*server
	join := ""
	for range 3 {
		s := &server{t: t, folder: t.TempDir() + "/data", apiVersion: "1", addr: "127.0.0.1:0"}
		var err error
		s.log, err = os.Create(s.folder + ".log")
		must(t, err)
		t.Cleanup(s.stop)
		s.launchNode(join)
		nodes, join = append(nodes, s), s.addr
	}
	nodes[0].until("three voters", func() bool { _, ok := nodes[0].ctl("may-stop", "1"); return ok })

	ctx, client := testContext(t), nodes[0].openTxn()
	var lock sync.Mutex
	var writers sync.WaitGroup
	last, longest, commits, isOver := time.Now(), time.Duration(0), 0, false
	goOn := func() {
		lock.Lock()
		wanted := commits + 2_000
		lock.Unlock()
		nodes[0].until("commits go on", func() bool {
			lock.Lock()
			defer lock.Unlock()
			return commits >= wanted
		})
	}
	for writer := range 8 {
		writers.Go(func() {
			for turn, ends := 0, false; !ends; turn++ {
				txn, err := client.Begin()
				if err == nil {
					_ = txn.Set(fmt.Appendf(nil, "%d/%d", writer, turn), []byte("v"))
					err = txn.Commit(ctx)
				}
				lock.Lock()
				if err == nil {
					longest, last, commits = max(longest, time.Since(last)), time.Now(), commits+1
				}
				ends = isOver
				lock.Unlock()
			}
		})
	}
	goOn()
	for _, node := range append(nodes, nodes...) {
		must(t, node.command.Process.Signal(syscall.SIGTERM))
		must(t, node.command.Wait())
		node.launchNode("")
	}
	goOn()
	lock.Lock()
	isOver = true
	lock.Unlock()
	writers.Wait()
	t.Logf("the longest time without a commit: %s", longest)
	if longest >= time.Second {
		t.Fatalf("no commit for %s", longest)
	}
}

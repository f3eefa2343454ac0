// Package storage_test runs the tests that Kubernetes has for its storage layer, on Pontoon and on etcd.
package storage_test

import (
	"bufio"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// patience ends a wait for a server, long enough for a busy machine.
const patience = time.Minute

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	looks := time.NewTicker(10 * time.Millisecond)
	defer looks.Stop()
	for began := time.Now(); !holds(); <-looks.C {
		if time.Since(began) > patience {
			t.Fatalf("%s: not within %s", what, patience)
		}
	}
}

func launch(t *testing.T, command *exec.Cmd) {
	// The server ends with the tests, however these end.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = command.Process.Kill(), command.Wait() })
}

func freeURL() string {
	port := must(net.Listen("tcp", "127.0.0.1:0"))
	defer port.Close()
	return "http://" + port.Addr().String()
}

// startEtcd runs the release that go.mod names, with this interval of progress notifications.
func startEtcd(t *testing.T, progress string) string {
	program := strings.TrimSpace(string(must(exec.Command("go", "tool", "-n", "go.etcd.io/etcd/server/v3").Output())))
	clients, peers := freeURL(), freeURL()
	launch(t, exec.Command(program, "--data-dir", t.TempDir(), "--unsafe-no-fsync",
		"--watch-progress-notify-interval", progress, "--initial-cluster", "default="+peers,
		"--listen-client-urls", clients, "--advertise-client-urls", clients, "--heartbeat-interval", "10",
		"--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers, "--election-timeout", "100"))
	until(t, "etcd serves", func() bool {
		answer, err := http.Get(clients + "/readyz")
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	})
	return clients
}

func startPontoon(t *testing.T, progress string) string {
	command := exec.Command(os.Getenv("PONTOON"), "start", "--listen", "127.0.0.1:0", "--data-dir", t.TempDir()+"/data")
	command.Env = append(os.Environ(), "PONTOON_ETCD_WATCH_PROGRESS_NOTIFY_INTERVAL="+progress)
	out := must(command.StdoutPipe())
	launch(t, command)
	line := must(bufio.NewReader(out).ReadString('\n'))
	for field := range strings.FieldsSeq(line) {
		if port, isIt := strings.CutPrefix(field, "listen=127.0.0.1:"); isIt {
			return "http://127.0.0.1:" + port
		}
	}
	t.Fatalf("no ready line but %q", line)
	return ""
}

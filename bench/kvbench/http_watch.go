package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

// idlePrefix lies between two keys of a load, so a node cannot skip the watch by its region.
func idlePrefix(i int) string { return string(key(i)) + "/" }

// hold keeps idle watches of the HTTP API open until SIGTERM or SIGINT, each on its own connection.
// Then each must deliver a write, because a watch that does not work would be cheap.
func hold(o options) error {
	if o.kind != "http" || o.streams < 1 {
		return errors.New("hold needs -kind http and -streams")
	}
	writer, err := openHTTP(o)
	if err != nil {
		return err
	}
	defer writer.close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	deadline := time.AfterFunc(watchTimeout, cancel)
	outcomes := make(chan error, o.streams)
	for i := 0; i < o.streams; i++ {
		if err := startWatch(ctx, connect(o, i, 0), idlePrefix(i), outcomes); err != nil {
			return fmt.Errorf("watch %d of %d: %w", i+1, o.streams, err)
		}
	}
	deadline.Stop()
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM, syscall.SIGINT)
	fmt.Printf("ready with %d watches\n", o.streams)
	select {
	case err := <-outcomes:
		if err == nil {
			err = errors.New("unexpected commit")
		}
		return fmt.Errorf("an idle watch: %w", err)
	case <-stop:
		signal.Stop(stop)
	}
	deadline.Reset(watchTimeout)
	for i := 0; i < o.streams; i++ {
		if err := writer.put(ctx, []byte(idlePrefix(i)), []byte("end")); err != nil {
			return err
		}
	}
	for i := 0; i < o.streams; i++ {
		if err := <-outcomes; err != nil {
			return fmt.Errorf("a watch did not deliver its write: %w", err)
		}
	}
	return nil
}

// startWatch returns after the first checkpoint. Its outcome is nil once a commit arrives.
// The stream ends with ctx.
func startWatch(ctx context.Context, c connection, prefix string, outcomes chan<- error) error {
	body, err := c.send(ctx, http.MethodGet, "/watch?prefix="+url.QueryEscape(prefix), nil)
	if err != nil {
		return err
	}
	stream := bufio.NewReader(body)
	if err := expectEvent(stream, "checkpoint"); err != nil {
		return err
	}
	go func() { outcomes <- expectEvent(stream, "commit") }()
	return nil
}

// expectEvent reads up to an event of this name. Only checkpoints may come before it.
func expectEvent(stream *bufio.Reader, wanted string) error {
	var name string
	for {
		line, err := stream.ReadString('\n')
		if err != nil {
			return fmt.Errorf("the stream ended before a %s: %w", wanted, err)
		}
		field, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		switch {
		case field == "event":
			name = value
		case field == "data" && name == wanted:
			return nil
		case field == "data" && name != "checkpoint":
			return fmt.Errorf("unexpected %s: %s", name, value)
		}
	}
}

package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	// streamsPerConnection stays below what a server allows one connection.
	streamsPerConnection = 100
	// watchTimeout bounds the wait for the streams to open, and for their last events.
	watchTimeout = 2 * time.Minute
)

// streams are watch streams of etcd's client, with one watch each.
type streams struct {
	connections server
	cancel      context.CancelFunc
	// Done when each stream has had its events, or has ended.
	waiting sync.WaitGroup
	events  atomic.Int64
	ended   atomic.Int64
}

// openStreams returns when the server has confirmed every watch. Stream i watches prefix(i), and
// waits for eventsEach events.
func openStreams(o options, count, eventsEach int, prefix func(i int) string) (*streams, error) {
	o.conns = uint((count + streamsPerConnection - 1) / streamsPerConnection)
	connections, err := openEtcd(o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	s := &streams{connections: connections, cancel: cancel}
	defer time.AfterFunc(watchTimeout, cancel).Stop()
	clients := connections.(etcd).clients
	for i := 0; i < count; i++ {
		// The watches of one Watcher would share a stream.
		watcher := clientv3.NewWatcher(clients[i%len(clients)])
		answers := watcher.Watch(ctx, prefix(i), clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		if first := <-answers; !first.Created {
			s.close()
			return nil, fmt.Errorf("watch %d of %d was not created: %v", i+1, count, first.Err())
		}
		s.waiting.Add(1)
		go s.receive(answers, eventsEach)
	}
	return s, nil
}

func (s *streams) receive(answers clientv3.WatchChan, wanted int) {
	defer s.waiting.Done()
	for answer := range answers {
		s.events.Add(int64(len(answer.Events)))
		if wanted -= len(answer.Events); wanted <= 0 {
			return
		}
	}
	s.ended.Add(1)
}

func (s *streams) close() {
	s.cancel()
	s.connections.close()
}

// besideIdle measures a load while streams watch keys that the load does not touch.
func besideIdle(loaded server, o options) (result, error) {
	idle, err := openStreams(o, o.streams, 1, func(i int) string { return fmt.Sprintf("idle/%d/", i) })
	if err != nil {
		return result{}, err
	}
	defer idle.close()
	r := measure(context.Background(), loaded, o)
	if idle.events.Load() > 0 || idle.ended.Load() > 0 {
		return r, fmt.Errorf("idle watches had %d events, and %d ended", idle.events.Load(), idle.ended.Load())
	}
	return r, nil
}

// deliver measures puts of which every stream hears, up to the last event. The operations of the
// result are the delivered events.
func deliver(loaded server, o options) (result, error) {
	puts := o.ops / o.clients * o.clients
	hearing, err := openStreams(o, o.streams, puts, func(int) string { return keyPrefix })
	if err != nil {
		return result{}, err
	}
	defer hearing.close()
	o.op = "put"
	stop := startTimes(o.pids)
	r := measure(context.Background(), loaded, o)
	defer time.AfterFunc(watchTimeout, hearing.cancel).Stop()
	if r.errors > 0 {
		return r, nil
	}
	hearing.waiting.Wait()
	r.times, r.ops = stop(), int(hearing.events.Load())
	if r.ops != puts*o.streams {
		return r, fmt.Errorf("%d events were delivered, not %d", r.ops, puts*o.streams)
	}
	return r, nil
}

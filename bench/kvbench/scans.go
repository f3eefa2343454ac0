package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tikv/client-go/v2/tikv"
)

// ordered servers read rows from a key on, in either direction.
type ordered interface {
	// scan says how many rows it has read, of at most limit.
	scan(ctx context.Context, from []byte, limit int, backward bool) (int, error)
}

func (w *worker) scan(ctx context.Context, from []byte, limit int, backward bool) {
	begin := time.Now()
	server, ok := w.server.(ordered)
	if !ok {
		w.ended(begin, fmt.Errorf("scans need a client of TiKV"))
		return
	}
	rows, err := server.scan(ctx, from, limit, backward)
	w.ended(begin, err)
	if err == nil && rows == 0 {
		w.misses++
	}
}

func (r raw) scan(ctx context.Context, from []byte, limit int, backward bool) (int, error) {
	if backward {
		keys, _, err := r.client.ReverseScan(ctx, from, key(0), limit)
		return len(keys), err
	}
	keys, _, err := r.client.Scan(ctx, from, nil, limit)
	return len(keys), err
}

func (t txn) scan(_ context.Context, from []byte, limit int, backward bool) (int, error) {
	snapshot := t.client.GetSnapshot(t.opened)
	snapshot.SetScanBatchSize(limit)
	open := snapshot.IterReverse
	if !backward {
		open = func(from []byte) (tikv.Iterator, error) { return snapshot.Iter(from, nil) }
	}
	cursor, err := open(from)
	if err != nil {
		return 0, err
	}
	defer cursor.Close()
	rows := 0
	for err == nil && cursor.Valid() {
		// A step beyond the last row would ask for another batch.
		if rows++; rows == limit {
			break
		}
		err = cursor.Next()
	}
	return rows, err
}

package main

import (
	"context"
	"fmt"
	"math/rand"
	"time"

	"github.com/tikv/client-go/v2/config"
	"github.com/tikv/client-go/v2/rawkv"
	"github.com/tikv/client-go/v2/txnkv"
)

const (
	// A disk counts as full when no write has been taken for so long.
	fullAfter = 10 * time.Second
	// client-go waits and tries again while a disk is full, so a write counts as refused after this time.
	writeTimeout = 2 * time.Second
	// The room must be back within this time.
	roomTimeout = 15 * time.Minute
	// Bytes of values in one call.
	fillBytes = 1 << 20
	// Keys in one call that deletes.
	deleteKeys = 256
)

// filler writes values that do not compress, under keys that it can name again by their numbers.
type filler struct {
	raw       *rawkv.Client
	txn       *txnkv.Client
	o         options
	noise     []byte
	batchKeys int
	written   int
}

// fullDisk fills the server's disk, deletes a third of the keys, and prints how long after the last
// deletion the server has taken a write, and new data of half the deleted size.
func fullDisk(o options) error {
	f, err := newFiller(o)
	if err != nil {
		return err
	}
	began := time.Now()
	for taken := began; time.Since(taken) < fullAfter; {
		if f.put() == nil {
			taken = time.Now()
		}
	}
	held := f.written
	if held == 0 {
		return fmt.Errorf("no write was taken: %w", f.put())
	}
	fmt.Printf("full with %d MiB in %d keys after %.0f s\n", held*o.valueSize>>20, held, time.Since(began).Seconds())
	began = time.Now()
	if err := f.deleteThird(); err != nil {
		return fmt.Errorf("a deletion failed: %w", err)
	}
	fmt.Printf("a third is deleted (%s) after %.1f s\n", o.deletion, time.Since(began).Seconds())
	began = time.Now()
	for _, goal := range []int{1, held / 6} {
		for f.written < held+goal {
			if err := f.put(); err != nil && time.Since(began) > roomTimeout {
				return fmt.Errorf("the room does not come back: %w", err)
			}
		}
		fmt.Printf("%d MiB of new writes are taken %.1f s after the deletion\n",
			(f.written-held)*o.valueSize>>20, time.Since(began).Seconds())
	}
	return nil
}

func newFiller(o options) (*filler, error) {
	f := &filler{o: o, batchKeys: fillBytes/o.valueSize + 1}
	f.noise = make([]byte, f.batchKeys*o.valueSize)
	rand.New(rand.NewSource(1)).Read(f.noise)
	var err error
	switch o.deletion {
	case "range", "oldest", "scattered":
		f.raw, err = rawkv.NewClient(context.Background(), addresses(o.addr), config.Security{})
	case "txn":
		f.txn, err = txnkv.NewClient(addresses(o.addr))
	default:
		err = fmt.Errorf("unknown deletion %q", o.deletion)
	}
	return f, err
}

// key ascends with the number, unless deletions are scattered: then all files overlap.
func (f *filler) key(number int) []byte {
	place := uint32(number)
	if f.o.deletion == "scattered" || f.o.deletion == "txn" {
		place *= 2654435761
	}
	return []byte(fmt.Sprintf("full:%010d", place))
}

func (f *filler) put() error {
	var keys, values [][]byte
	for i := 0; i < f.batchKeys; i++ {
		keys = append(keys, f.key(f.written+i))
		values = append(values, f.noise[i*f.o.valueSize:][:f.o.valueSize])
	}
	ctx, cancel := context.WithTimeout(context.Background(), writeTimeout)
	defer cancel()
	err := f.write(ctx, keys, values)
	if err == nil {
		f.written += f.batchKeys
	} else {
		time.Sleep(50 * time.Millisecond)
	}
	return err
}

// write deletes the keys if there are no values.
func (f *filler) write(ctx context.Context, keys, values [][]byte) error {
	if f.raw != nil && values == nil {
		return f.raw.BatchDelete(ctx, keys)
	} else if f.raw != nil {
		return f.raw.BatchPut(ctx, keys, values)
	}
	txn, err := f.txn.Begin()
	for i := 0; err == nil && i < len(keys); i++ {
		if values == nil {
			err = txn.Delete(keys[i])
		} else {
			err = txn.Set(keys[i], values[i])
		}
	}
	if err != nil {
		return err
	}
	return txn.Commit(ctx)
}

func (f *filler) deleteThird() error {
	third := f.written / 3
	if f.o.deletion == "range" {
		return f.raw.DeleteRange(context.Background(), f.key(0), f.key(third))
	}
	for number := 0; number < third; {
		var keys [][]byte
		for ; number < third && len(keys) < deleteKeys; number++ {
			keys = append(keys, f.key(number))
		}
		if err := f.write(context.Background(), keys, nil); err != nil {
			return err
		}
	}
	return nil
}

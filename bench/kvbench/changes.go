package main

import (
	"context"
	"fmt"
	"sort"
	"sync"
	"time"

	"github.com/pingcap/kvproto/pkg/cdcpb"
	"github.com/tikv/client-go/v2/oracle"
	"github.com/tikv/client-go/v2/txnkv"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// changefeed listens to all regions through cdcpb, on one stream for each store. It follows no
// region that moves or is cut.
type changefeed struct {
	sync.Mutex
	// scanning counts the subscriptions that are not initialized.
	scanning int
	// heard is when the last change of each key came.
	heard map[string]time.Time
	// resolved is the last resolved timestamp that each store has sent.
	resolved map[uint64]uint64
	failure  error
}

// subscribe returns when all regions are initialized.
func subscribe(ctx context.Context, client *txnkv.Client) (*changefeed, error) {
	placement := client.GetPDClient()
	regions, err := placement.ScanRegions(ctx, nil, nil, 0)
	if err != nil {
		return nil, err
	}
	now, err := client.CurrentTimestamp(oracle.GlobalTxnScope)
	if err != nil {
		return nil, err
	}
	f := &changefeed{scanning: len(regions), heard: map[string]time.Time{}, resolved: map[uint64]uint64{}}
	header := &cdcpb.Header{ClusterId: placement.GetClusterID(ctx), TicdcVersion: "8.5.0"}
	streams := map[uint64]cdcpb.ChangeData_EventFeedClient{}
	for _, region := range regions {
		store, meta := region.Leader.GetStoreId(), region.Meta
		if streams[store] == nil {
			if streams[store], err = f.open(ctx, client, store); err != nil {
				return nil, err
			}
		}
		request := &cdcpb.ChangeDataRequest{Header: header, RegionId: meta.Id, RegionEpoch: meta.RegionEpoch, CheckpointTs: now}
		if err := streams[store].Send(request); err != nil {
			return nil, err
		}
	}
	for isReady := false; !isReady && err == nil; time.Sleep(10 * time.Millisecond) {
		f.Lock()
		isReady, err = f.scanning == 0 && len(f.resolved) == len(streams), f.failure
		f.Unlock()
	}
	return f, err
}

func (f *changefeed) open(ctx context.Context, client *txnkv.Client, id uint64) (cdcpb.ChangeData_EventFeedClient, error) {
	store, err := client.GetPDClient().GetStore(ctx, id)
	if err != nil {
		return nil, err
	}
	connection, err := grpc.Dial(store.Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	stream, err := cdcpb.NewChangeDataClient(connection).EventFeed(ctx)
	if err == nil {
		go func() {
			for f.take(id, stream) {
			}
		}()
	}
	return stream, err
}

// take waits for one message, and says whether the stream goes on.
func (f *changefeed) take(store uint64, stream cdcpb.ChangeData_EventFeedClient) bool {
	message, err := stream.Recv()
	now := time.Now()
	f.Lock()
	defer f.Unlock()
	for _, event := range message.GetEvents() {
		if event.GetError() != nil {
			err = fmt.Errorf("region %d: %v", event.RegionId, event.GetError())
		}
		for _, row := range event.GetEntries().GetEntries() {
			if row.Type == cdcpb.Event_INITIALIZED {
				f.scanning--
			}
			f.heard[string(row.Key)] = now
		}
	}
	if message.GetResolvedTs() != nil {
		f.resolved[store] = message.ResolvedTs.Ts
	}
	if err != nil {
		f.failure = err
	}
	return err == nil
}

// lag is the age of the least resolved timestamp.
func (f *changefeed) lag() (lag time.Duration) {
	f.Lock()
	defer f.Unlock()
	for _, ts := range f.resolved {
		if age := time.Since(oracle.GetTimeFromTS(ts)); age > lag {
			lag = age
		}
	}
	return lag
}

func p99(times []time.Duration) float64 {
	if len(times) == 0 {
		return 0
	}
	sort.Slice(times, func(a, b int) bool { return times[a] < times[b] })
	return times[len(times)*99/100].Seconds() * 1e3
}

// listen follows all regions for so many seconds as -ops says, beside -streams writers that each
// commit a new key every 10 ms. It prints "listening", and at the end the p99 from a commit's answer
// to its event and the p99 of the resolved timestamp's lag, in ms, and the server's percent of a core.
func listen(o options) error {
	writer, err := openTxn(o)
	if err != nil {
		return err
	}
	ctx := context.Background()
	f, err := subscribe(ctx, writer.(txn).client)
	if err != nil {
		return err
	}
	fmt.Println("listening")
	stop, end := startTimes(o.pids), time.Now().Add(time.Duration(o.ops)*time.Second)
	var answered sync.Map
	for i := 0; i < o.streams; i++ {
		go func(i int) {
			for ; time.Until(end) > time.Second; i += o.streams {
				if writer.put(ctx, key(i), template(o.valueSize)) == nil {
					answered.Store(string(key(i)), time.Now())
				}
				time.Sleep(10 * time.Millisecond)
			}
		}(i)
	}
	var delays, lags []time.Duration
	for ; time.Now().Before(end); time.Sleep(7 * time.Millisecond) {
		lags = append(lags, f.lag())
	}
	took := stop()
	f.Lock()
	defer f.Unlock()
	answered.Range(func(key, at any) bool {
		heard, has := f.heard[key.(string)]
		if !has && f.failure == nil {
			f.failure = fmt.Errorf("the change of %s did not come", key)
		}
		delays = append(delays, heard.Sub(at.(time.Time)))
		return true
	})
	fmt.Printf("%.1f %.0f %.2f\n", p99(delays), p99(lags), 100*took.server/took.wall.Seconds())
	return f.failure
}

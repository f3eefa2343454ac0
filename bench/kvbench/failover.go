package main

import (
	"context"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"github.com/pingcap/kvproto/pkg/pdpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// failoverTail is how long timestamps are asked for after the first one of the new leader, which
// may pause again while it gets ready.
const failoverTail = 5 * time.Second

// failover kills the leader, whose process is o.pids, and prints the longest pause of timestamps in
// milliseconds. It asks the nodes itself, because client-go's own waits would be most of the pause.
func failover(o options) error {
	leader, err := strconv.Atoi(o.pids)
	if err != nil || leader <= 1 {
		return fmt.Errorf("-pids must name the leader's process, not %q", o.pids)
	}
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	times := make(chan time.Time)
	for _, addr := range addresses(o.addr) {
		conn, err := grpc.Dial(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			return err
		}
		defer conn.Close()
		go askTimestamps(ctx, pdpb.NewPDClient(conn), times)
	}
	var last, end time.Time
	var longest time.Duration
	for end.IsZero() || last.Before(end) {
		select {
		case <-ctx.Done():
			return fmt.Errorf("no timestamp from %s for too long", o.addr)
		case at := <-times:
			if last.IsZero() {
				if err := syscall.Kill(leader, syscall.SIGKILL); err != nil {
					return err
				}
			} else if pause := at.Sub(last); pause > longest {
				longest, end = pause, at.Add(failoverTail)
			}
			last = at
		}
	}
	fmt.Println(longest.Milliseconds())
	return nil
}

// askTimestamps asks one node again and again, and sends the time of each timestamp's arrival.
func askTimestamps(ctx context.Context, node pdpb.PDClient, times chan<- time.Time) {
	var header *pdpb.RequestHeader
	for pause(ctx, "") == nil {
		if header == nil {
			if members, err := node.GetMembers(ctx, &pdpb.GetMembersRequest{}); err == nil {
				header = &pdpb.RequestHeader{ClusterId: members.GetHeader().GetClusterId()}
			}
		} else if hasTimestamp(ctx, node, header) {
			select {
			case times <- time.Now():
			case <-ctx.Done():
			}
		}
	}
}

func hasTimestamp(ctx context.Context, node pdpb.PDClient, header *pdpb.RequestHeader) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := node.Tso(ctx)
	if err != nil || stream.Send(&pdpb.TsoRequest{Header: header, Count: 1}) != nil {
		return false
	}
	answer, err := stream.Recv()
	return err == nil && answer.GetTimestamp().GetPhysical() > 0
}

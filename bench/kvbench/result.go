package main

import (
	"fmt"
	"sort"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// times are those of one run: on the clock, and of the processors for either side, in seconds.
type times struct {
	wall   time.Duration
	server float64
	client float64
}

// startTimes returns a function that gives the times from now to its call.
func startTimes(pids string) func() times {
	server, client, begin := serverCPU(pids), clientCPU(), time.Now()
	return func() times {
		return times{time.Since(begin), serverCPU(pids) - server, clientCPU() - client}
	}
}

// untilIdle waits until the processes take less than a tenth of a processor, and returns the
// processor time that they took before. It gives up after ten minutes.
func untilIdle(pids string) float64 {
	const look = 250 * time.Millisecond
	first := serverCPU(pids)
	last := first
	for begin := time.Now(); time.Since(begin) < 10*time.Minute; {
		time.Sleep(look)
		now := serverCPU(pids)
		if now-last < look.Seconds()/10 {
			break
		}
		last = now
	}
	return last - first
}

type result struct {
	times
	ops       int
	latencies []time.Duration
	errors    int
	misses    int
	first     error
}

func collect(workers []worker, t times, ops int) result {
	r := result{times: t, ops: ops}
	for _, w := range workers {
		r.latencies = append(r.latencies, w.latencies...)
		r.errors += w.errors
		r.misses += w.misses
		if r.first == nil {
			r.first = w.first
		}
	}
	sort.Slice(r.latencies, func(a, b int) bool { return r.latencies[a] < r.latencies[b] })
	return r
}

// quantile in milliseconds.
func (r result) quantile(q float64) float64 {
	at := int(q * float64(len(r.latencies)-1))
	return float64(r.latencies[at].Microseconds()) / 1000
}

// perServerSecond is how many operations a second of the server's processor time carried; 0 when
// the server's processes were not given.
func (r result) perServerSecond() float64 {
	if r.server <= 0 {
		return 0
	}
	return float64(r.ops) / r.server
}

var columns = []string{
	"kind", "op", "clients", "size", "ops", "ops/s", "p50 ms", "p99 ms",
	"server cpu s", "ops/server cpu s", "client cpu s", "errors", "misses",
}

func (r result) header(tsv bool) string { return join(columns, tsv) }

func (r result) row(o options) string {
	return join([]string{
		o.kind, o.op, strconv.Itoa(o.clients), strconv.Itoa(o.valueSize), strconv.Itoa(r.ops),
		fmt.Sprintf("%.0f", float64(r.ops)/r.wall.Seconds()),
		fmt.Sprintf("%.3f", r.quantile(.5)), fmt.Sprintf("%.3f", r.quantile(.99)),
		fmt.Sprintf("%.2f", r.server), fmt.Sprintf("%.0f", r.perServerSecond()),
		fmt.Sprintf("%.2f", r.client), strconv.Itoa(r.errors), strconv.Itoa(r.misses),
	}, o.tsv)
}

func join(fields []string, tsv bool) string {
	if tsv {
		return strings.Join(fields, "\t")
	}
	return "| " + strings.Join(fields, " | ") + " |"
}

// serverCPU is the processor time of processes, user and system, in seconds.
func serverCPU(pids string) float64 {
	var total float64
	for _, pid := range strings.FieldsFunc(pids, func(c rune) bool { return c == ',' }) {
		total += processCPU(pid)
	}
	return total
}

// processCPU reads the process's own clock, as clock_getcpuclockid(3) names it. The times in /proc
// come in steps of 10 ms, which is 3 % of a short run.
func processCPU(pid string) float64 {
	number, err := strconv.Atoi(pid)
	const scheduled = 2
	var used unix.Timespec
	if err != nil || unix.ClockGettime(int32(^number<<3|scheduled), &used) != nil {
		return 0
	}
	return float64(used.Nano()) / 1e9
}

func clientCPU() float64 {
	var usage syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &usage) != nil {
		return 0
	}
	seconds := usage.Utime.Sec + usage.Stime.Sec
	return float64(seconds) + float64(usage.Utime.Usec+usage.Stime.Usec)/1e6
}

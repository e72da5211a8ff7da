package chaostest_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// These benchmarks measure rates on a real store, with real processes. The store runs on this machine, so all have its clock.
//
//	go test -run '^$' -bench BenchmarkRate -benchtime 1x . -args -store=postgres

var ratedKeys = []string{"ann", "bob", "cid", "dan"}

// ratedGroups run one after the other. On MongoDB, twenty processes of one group already need one core.
var ratedGroups = map[string]rheo.GroupConfig{
	"rate":         {Rate: rheo.Rate{Events: 10, Per: time.Second}, Ordering: rheo.OrderingNone},
	"rate-per-key": {RatePerKey: rheo.Rate{Events: 2, Per: time.Second}, Ordering: rheo.OrderingKey},
}

// runLoggingCalls writes a line to stderr for each call of a handler: the time, the group and the key.
func runLoggingCalls(ctx context.Context, s rheo.Store, name string) error {
	stream := rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).Stream(streamName)
	return rheo.NewConsumer(stream.Group(name), func(_ context.Context, d *rheo.Delivery) error {
		_, err := fmt.Fprintln(os.Stderr, time.Now().UnixMicro(), name, d.Key)
		return err
	}, &rheo.ConsumerOptions{LeaseDuration: time.Second}).Run(ctx)
}

// withRatedStream creates a stream in the store of the flag -store, and closes the store after use.
func withRatedStream(b *testing.B, place string, partitions int, use func(*rheo.Stream)) {
	b.Helper()
	s, closeStore, err := openStore(b.Context(), *storeFlag, place)
	failOn(b, err)
	defer func() { failOn(b, closeStore()) }()
	client := rheo.New(s, &rheo.Options{Logger: slog.New(slog.DiscardHandler)})
	failOn(b, ensureSchema(b.Context(), s))
	stream, err := client.EnsureStream(b.Context(), streamName, &rheo.StreamConfig{Partitions: partitions})
	failOn(b, err)
	use(stream)
}

func appendForKeys(b *testing.B, stream *rheo.Stream, each int, keys ...string) {
	b.Helper()
	var events []rheo.Event
	for _, key := range keys {
		events = append(events, rheo.Event{Key: key})
	}
	for some := range slices.Chunk(slices.Repeat(events, each), 1000) {
		_, err := stream.Append(b.Context(), some...)
		failOn(b, err)
	}
}

func failOn(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

// BenchmarkRateOfFleet reports the most calls in one period, and the share of the rate that a backlog has used. Every 5 seconds a process is
// replaced, and every other time it is killed. It takes 20 seconds for each group and number of processes.
func BenchmarkRateOfFleet(b *testing.B) {
	for _, processes := range []int{1, 3, 20} {
		if processes > 1 && *storeFlag == fileStore {
			break
		}
		b.Run(fmt.Sprint("processes=", processes), func(b *testing.B) {
			place := newPlace(b, *storeFlag)
			withRatedStream(b, place, 4, func(stream *rheo.Stream) {
				for name, config := range ratedGroups {
					_, err := stream.EnsureGroup(b.Context(), name, &config)
					failOn(b, err)
				}
				appendForKeys(b, stream, 500, ratedKeys...)
			})
			calls := runRatedFleet(b, place, "rate", processes)
			reportRate(b, "rate", ratedGroups["rate"].Rate, calls["rate"])
			calls = runRatedFleet(b, place, "rate-per-key", processes)
			var ofKeys [][]int64
			for _, key := range ratedKeys {
				ofKeys = append(ofKeys, calls["rate-per-key "+key])
			}
			reportRate(b, "key", ratedGroups["rate-per-key"].RatePerKey, ofKeys...)
		})
	}
}

// runRatedFleet returns the times of the calls, by "GROUP" and by "GROUP KEY".
func runRatedFleet(b *testing.B, place, group string, count int) map[string][]int64 {
	b.Helper()
	path := filepath.Join(b.TempDir(), "calls")
	log, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	failOn(b, err)
	defer log.Close()
	a := assignment{Store: *storeFlag, Place: place, Dir: b.TempDir(), RatedGroup: group, Deadline: time.Now().Add(time.Minute)}
	start := func() *exec.Cmd {
		a.Lives++
		cmd, err := a.start(b.Context(), log)
		failOn(b, err)
		return cmd
	}
	end := func(cmd *exec.Cmd, signal syscall.Signal) {
		_ = cmd.Process.Signal(signal) // if it has ended before, the log says why
		_ = cmd.Wait()
	}
	fleet := make([]*exec.Cmd, count)
	for i := range fleet {
		fleet[i] = start()
	}
	random := rand.New(rand.NewPCG(*seedFlag, 0))
	ticker := time.NewTicker(5 * time.Second)
	defer ticker.Stop()
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL} {
		<-ticker.C
		i := random.IntN(count)
		end(fleet[i], signal)
		fleet[i] = start()
	}
	<-ticker.C
	var ending sync.WaitGroup
	for _, cmd := range fleet {
		ending.Go(func() { end(cmd, syscall.SIGTERM) })
	}
	ending.Wait()
	return readCalls(b, path)
}

func readCalls(b *testing.B, path string) map[string][]int64 {
	b.Helper()
	text, err := os.ReadFile(path)
	failOn(b, err)
	calls := make(map[string][]int64)
	for line := range strings.Lines(string(text)) {
		var at int64
		var group, key string
		if _, err := fmt.Sscan(line, &at, &group, &key); err != nil {
			b.Fatalf("a process has failed: %s", line)
		}
		calls[group] = append(calls[group], at)
		calls[group+" "+key] = append(calls[group+" "+key], at)
	}
	return calls
}

// reportRate reports the worst of some lists of times, each of which has the rate for itself.
func reportRate(b *testing.B, name string, rate rheo.Rate, lists ...[]int64) {
	b.Helper()
	peak := 0
	used := 1.0
	for _, times := range lists {
		if len(times) < 2 {
			b.Fatalf("%s: only %d calls", name, len(times))
		}
		slices.Sort(times)
		first := 0
		for last := range times {
			for times[last]-times[first] >= rate.Per.Microseconds() {
				first++
			}
			peak = max(peak, last-first+1)
		}
		periods := float64(times[len(times)-1]-times[0]) / float64(rate.Per.Microseconds())
		used = min(used, float64(len(times)-1)/periods/float64(rate.Events))
	}
	b.ReportMetric(float64(peak), name+"-peak")
	b.ReportMetric(used, name+"-used")
	if burst := (rate.Events + 3) / 4; peak > rate.Events+burst {
		b.Errorf("%s: %d calls in one period of the rate %v", name, peak, rate)
	}
	if used < 0.9 {
		b.Errorf("%s: a backlog has used %.2f of the rate %v, want at least 0.9", name, used, rate)
	}
}

// BenchmarkRateBehindBacklog reports how long a customer waits behind 100,000 events of another one, from the start of the consumer. It fails
// after 10 seconds.
func BenchmarkRateBehindBacklog(b *testing.B) {
	const limit = 10 * time.Second
	withRatedStream(b, newPlace(b, *storeFlag), 1, func(stream *rheo.Stream) {
		appendForKeys(b, stream, 100_000, "large")
		appendForKeys(b, stream, 1, "small")
		for name, config := range ratedGroups {
			group, err := stream.EnsureGroup(b.Context(), name, &config)
			failOn(b, err)
			ctx, stop := context.WithTimeout(b.Context(), limit)
			began := time.Now()
			failOn(b, rheo.NewConsumer(group, func(_ context.Context, d *rheo.Delivery) error {
				if d.Key == "small" {
					b.ReportMetric(time.Since(began).Seconds(), name+"-s")
					stop()
				}
				return nil
			}, nil).Run(ctx))
			if errors.Is(ctx.Err(), context.DeadlineExceeded) {
				b.Errorf("%s: the small customer has got nothing within %v", name, limit)
			}
			stop()
		}
	})
}

package chaostest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
)

// In these benchmarks, each iteration is a round, and each figure is the median.
const (
	backlogKeys = 1000
	steadyWork  = 10 * time.Millisecond
)

// backlog is a stream with 16 partitions, whose events have the keys in turns.
type backlog struct {
	*testing.B
	assignment
	stream  *rheo.Stream
	keys    map[place]string
	figures map[string][]float64 // by unit, one for each round
}

func runOnBacklog(b *testing.B, round func(*backlog)) {
	b.Helper()
	for _, kind := range []string{sqliteStore, postgresStore, redisStore} {
		b.Run(kind, func(b *testing.B) {
			l := newBacklog(b, kind)
			for b.Loop() {
				round(l)
			}
			l.reportMedians()
		})
	}
}

func newBacklog(b *testing.B, kind string) *backlog {
	b.Helper()
	const events = 100_000
	l := &backlog{B: b, keys: make(map[place]string), figures: make(map[string][]float64)}
	l.assignment = assignment{Store: kind, Place: newPlace(b, kind), Events: events, IsSteady: true, Deadline: time.Now().Add(10 * time.Minute)}
	l.stream = openStream(b, kind, l.Place, rheo.StreamConfig{Partitions: 16})
	batch := make([]rheo.Event, backlogKeys)
	for i := range batch {
		batch[i].Key = strconv.Itoa(i)
	}
	for range events / backlogKeys {
		stored, err := l.stream.Append(b.Context(), batch...)
		l.must(err)
		for _, e := range stored {
			l.keys[place{0, uint8(e.Partition), uint32(e.Sequence)}] = e.Key
		}
	}
	return l
}

// openStream creates a stream. Its store is open until the benchmark ends.
func openStream(b *testing.B, kind, place string, config rheo.StreamConfig) (stream *rheo.Stream) {
	b.Helper()
	s, closeStore, err := openStore(b.Context(), kind, place)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = closeStore() })
	err = ensureSchema(b.Context(), s)
	if err == nil {
		stream, err = rheo.New(s, nil).EnsureStream(b.Context(), streamName, &config)
	}
	if err != nil {
		b.Fatal(err)
	}
	return stream
}

func (l *backlog) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

func (l *backlog) addFigure(unit string, value float64) {
	l.figures[unit] = append(l.figures[unit], value)
}

func (l *backlog) reportMedians() {
	l.ReportMetric(0, "ns/op")
	for unit, values := range l.figures {
		slices.Sort(values)
		l.ReportMetric(values[len(values)/2], unit)
	}
}

// rewindGroup returns a group that has all events before it.
func (l *backlog) rewindGroup() *rheo.Group {
	g, err := l.stream.EnsureGroup(l.Context(), groups[0], &rheo.GroupConfig{Ordering: rheo.OrderingKey})
	l.must(err)
	l.must(g.Seek(l.Context(), rheo.Beginning))
	return g
}

// BenchmarkSlowKey measures how much of their throughput the other keys keep if the handler of one key takes 1,000 times as long.
func BenchmarkSlowKey(b *testing.B) {
	runOnBacklog(b, func(l *backlog) {
		for _, handlers := range []int{10, 25, 100} {
			equal, slow := l.countOthers(handlers, steadyWork), l.countOthers(handlers, 1000*steadyWork)
			l.addFigure(fmt.Sprintf("%%-with-%d-handlers", handlers), 100*slow/equal)
		}
	})
}

// countOthers returns how many events of other keys a consumer handles in a second, while each event of the first key takes so long.
func (l *backlog) countOthers(handlers int, work time.Duration) float64 {
	const warmUp, window = 250 * time.Millisecond, time.Second
	group := l.rewindGroup()
	running, stop := context.WithTimeout(l.Context(), warmUp+window)
	defer stop()
	start := time.Now()
	var first atomic.Pointer[string]
	var others atomic.Int64
	l.must(rheo.NewConsumer(group, func(_ context.Context, d *rheo.Delivery) error {
		first.CompareAndSwap(nil, &d.Key)
		if *first.Load() == d.Key {
			select {
			case <-time.After(work):
			case <-running.Done():
			}
			return nil
		}
		<-time.After(steadyWork)
		if time.Since(start) > warmUp && running.Err() == nil {
			others.Add(1)
		}
		return nil
	}, &rheo.ConsumerOptions{Concurrency: handlers}).Run(running))
	return float64(others.Load()) / window.Seconds()
}

// BenchmarkJoinAndKill starts a fifth process beside four others, and later kills the first one. Each has 10 handlers, and leases of 2s.
func BenchmarkJoinAndKill(b *testing.B) {
	const phase, killed, joining = 2 * time.Second, 0, 4
	runOnBacklog(b, func(l *backlog) {
		l.rewindGroup()
		l.Dir = l.TempDir()
		var kill []func()
		for number := range joining {
			kill = append(kill, l.startProcess(number))
		}
		began := (<-time.After(phase)).UnixMicro()
		joinedAt := (<-time.After(phase)).UnixMicro()
		kill = append(kill, l.startProcess(joining))
		killedAt := (<-time.After(phase)).UnixMicro()
		kill[killed]()
		ended := (<-time.After(2 * phase)).UnixMicro()
		for _, killOther := range kill[killed+1:] {
			killOther()
		}

		c := &campaign{assignment: l.assignment, plan: newPlan(l.Seed, l.Events)}
		histories, err := c.readHistories(findJournals(l.Dir))
		l.must(err)
		takenAt, lostKeys := l.findTakeover(histories, killed, killedAt)
		for unit, micros := range map[string]int64{
			"ms-until-share":      l.findFullShare(histories, joining, joinedAt, killedAt) - joinedAt,
			"ms-until-takeover":   takenAt - killedAt,
			"ms-pause-before":     l.findLongestPause(histories, began, joinedAt, nil),
			"ms-pause-after-join": l.findLongestPause(histories, joinedAt, killedAt, nil),
			"ms-pause-after-kill": l.findLongestPause(histories, killedAt, ended, lostKeys),
		} {
			l.addFigure(unit, float64(micros/1000))
		}
	})
}

func (l *backlog) startProcess(number int) (kill func()) {
	a := l.assignment
	a.Process = number
	cmd, err := a.start(l.Context(), os.Stderr)
	l.must(err)
	return func() {
		l.must(cmd.Process.Kill())
		_ = cmd.Wait() // it reports the signal
	}
}

// handleSteadily is the handler of the processes that startProcess starts.
func (p *process) handleSteadily(_ context.Context, d *rheo.Delivery) error {
	<-time.After(steadyWork)
	return p.journal.write(newEntry(succeeded, d.Group, &d.Lease))
}

// findFullShare returns the end of the first tenth of a second in which a process has handled at least 90 % of an equal share.
func (l *backlog) findFullShare(histories map[place][]*delivery, process int, from, until int64) int64 {
	const window = int64(100 * time.Millisecond / time.Microsecond)
	for end := from + window; end <= until; end += window {
		own, all := 0, 0
		for _, history := range histories {
			if d := history[len(history)-1]; d.succeededAt > end-window && d.succeededAt <= end {
				own, all = own+count(d.journal == process), all+1
			}
		}
		if own > 0 && 10*own*mostProcesses >= 9*all {
			return end
		}
	}
	l.Fatal("the new process has not got its share")
	return 0
}

// findTakeover returns when other processes had resumed each key of which the killed one has held events, and these keys.
// The later events of a key do not count, because they take turns with the other keys.
func (l *backlog) findTakeover(histories map[place][]*delivery, killed int, killedAt int64) (takenAt int64, keys map[string]bool) {
	keys = make(map[string]bool)
	retaken := make(map[string][]int64)
	for at, history := range histories {
		key := l.keys[at]
		for i, d := range history {
			switch {
			case d.journal != killed || slices.Contains(d.stored[:], true):
			case i+1 < len(history):
				keys[key] = true
				retaken[key] = append(retaken[key], history[i+1].heldFrom)
			case d.succeededAt == 0:
				keys[key] = true
			}
		}
	}
	takenAt = killedAt
	for key := range keys {
		if len(retaken[key]) == 0 {
			l.Fatalf("nobody has taken over the key %s", key)
		}
		takenAt = max(takenAt, slices.Min(retaken[key]))
	}
	return takenAt, keys
}

// findLongestPause returns the longest time within a period in which no event of some key was handled.
func (l *backlog) findLongestPause(histories map[place][]*delivery, from, until int64, ignored map[string]bool) (longest int64) {
	times := make(map[string][]int64)
	for at, history := range histories {
		for _, d := range history {
			if d.succeededAt > from && d.succeededAt < until {
				times[l.keys[at]] = append(times[l.keys[at]], d.succeededAt)
			}
		}
	}
	for n := range backlogKeys {
		key := strconv.Itoa(n)
		all := slices.Concat([]int64{from, until}, times[key])
		slices.Sort(all)
		for i := 1; i < len(all) && !ignored[key]; i++ {
			longest = max(longest, all[i]-all[i-1])
		}
	}
	return longest
}

// BenchmarkIndexKeys appends 50,000 events with 10,000 keys in batches of 100, and then loads some keys. It does both without and with the index.
func BenchmarkIndexKeys(b *testing.B) {
	for _, kind := range []string{fileStore, sqliteStore, postgresStore, redisStore} {
		b.Run(kind, func(b *testing.B) {
			l := &backlog{B: b, figures: make(map[string][]float64)}
			for b.Loop() {
				l.measureIndex("without", openStream(b, kind, newPlace(b, kind), rheo.StreamConfig{}))
				l.measureIndex("with", openStream(b, kind, newPlace(b, kind), rheo.StreamConfig{IndexKeys: true}))
			}
			l.reportMedians()
		})
	}
}

func (l *backlog) measureIndex(name string, stream *rheo.Stream) {
	const events, keys, loads = 50_000, 10_000, 5
	batch := slices.Repeat([]rheo.Event{{Payload: rheo.JSON(strings.Repeat("x", 198))}}, 100)
	start := time.Now()
	for range events / len(batch) {
		for i := range batch {
			batch[i].Key = fmt.Sprint("account-", rand.IntN(keys))
		}
		_, err := stream.Append(l.Context(), batch...)
		l.must(err)
	}
	l.addFigure("events/s-"+name, events/time.Since(start).Seconds())
	for _, e := range batch[:loads] {
		start = time.Now()
		_, err := rheo.Collect(stream.Query(l.Context(), rheo.Filter{Keys: []string{e.Key}}, nil))
		l.must(err)
		l.addFigure("ms/load-"+name, 1000*time.Since(start).Seconds())
	}
}

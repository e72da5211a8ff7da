package storetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

var heartbeatKeeper = ability{"store.HeartbeatKeeper", func(s *subject) bool { return hasInterface[store.HeartbeatKeeper](s.store) }}

func heartbeatCases() []testCase {
	return addNeed(heartbeatKeeper, []testCase{
		{name: "a save replaces the record, and removes old ones", run: afterOldHeartbeats(heartbeatsAreReplaced)},
		{name: "a record may have the largest size", run: afterOldHeartbeats(largestHeartbeatFits)},
		{name: "records outlast a restart and the deletion of a stream", needs: []ability{durable}, run: afterOldHeartbeats(heartbeatsAreKept)},
		{name: "a process is listed until it stops", run: afterOldHeartbeats(processIsListedUntilItStops)},
		{name: "a killed process is gone within a minute", run: afterOldHeartbeats(killedProcessIsGone)},
		{name: "a process without a heartbeat counts as a consumer", run: afterOldHeartbeats(unlistedProcessCounts)},
		{name: "timelines are records apart from heartbeats and groups", needs: []ability{timelineKeeper}, run: afterOldHeartbeats(timelinesAreKeptApart)},
	})
}

// afterOldHeartbeats starts a case once all existing heartbeats have expired. Callers of RunCase may share tables
// between cases, and a store offers no way to delete a heartbeat.
func afterOldHeartbeats(run func(*subject)) func(*subject) {
	return func(s *subject) {
		records, _, err := s.store.(store.HeartbeatKeeper).Heartbeats(s.Context())
		s.noError(err)
		for _, r := range records {
			expiry := r.SavedAt.Add(2 * store.HeartbeatRetention)
			s.clock.Advance(max(0, expiry.Sub(s.clock.Now()).Round(time.Second)))
		}
		s.oldHeartbeats = records
		run(s)
	}
}

func (s *subject) saveHeartbeat(id int64, value string) {
	s.Helper()
	s.noError(s.store.(store.HeartbeatKeeper).SaveHeartbeat(s.Context(), id, value))
}

// describeHeartbeats returns the value and the age of each record that this case has saved.
func (s *subject) describeHeartbeats() string {
	s.Helper()
	records, now, err := s.store.(store.HeartbeatKeeper).Heartbeats(s.Context())
	s.noError(err)
	var lines []string
	for _, r := range records {
		if slices.ContainsFunc(s.oldHeartbeats, func(old store.Heartbeat) bool { return old.SavedAt.Equal(r.SavedAt) }) {
			continue
		}
		lines = append(lines, fmt.Sprint(r.Value, " ", now.Sub(r.SavedAt).Round(time.Second)))
	}
	slices.Sort(lines)
	return strings.Join(lines, ", ")
}

func heartbeatsAreReplaced(s *subject) {
	equal(s, "heartbeats at first", s.describeHeartbeats(), "")
	s.saveHeartbeat(1, "first")
	s.saveHeartbeat(1<<62, `it's "ü"`)
	s.clock.Advance(time.Minute)
	s.saveHeartbeat(1, "second")
	equal(s, "heartbeats", s.describeHeartbeats(), `it's "ü" 1m0s, second 0s`)
	s.clock.Advance(store.HeartbeatRetention - time.Second)
	s.saveHeartbeat(3, "third")
	equal(s, "heartbeats after one has expired", s.describeHeartbeats(), "second 2m59s, third 0s")
}

func largestHeartbeatFits(s *subject) {
	value := strings.Repeat("x", store.MaxHeartbeatBytes)
	s.saveHeartbeat(1, value)
	equal(s, "the record is whole", s.describeHeartbeats() == value+" 0s", true)
}

func heartbeatsAreKept(s *subject) {
	s.createStream(1, "g")
	s.saveHeartbeat(1, "first")
	s.deleteStream()
	s.reopenStore()
	equal(s, "heartbeats", s.describeHeartbeats(), "first 0s")
}

// patientStore replaces the timeouts of SaveHeartbeat and Fetch with the case's own deadline. During shutdown, a
// consumer waits only a second for its final heartbeat, and skips it after a fetch has timed out. On a slow machine,
// its process would otherwise stay listed.
type patientStore struct {
	rheo.Store
	store.HeartbeatKeeper
	caseContext func() context.Context
}

func (p patientStore) SaveHeartbeat(_ context.Context, id int64, value string) error {
	return p.HeartbeatKeeper.SaveHeartbeat(p.caseContext(), id, value)
}

func (p patientStore) Fetch(_ context.Context, r store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	return p.Store.Fetch(p.caseContext(), r)
}

// startProcess simulates a process: a new client with one consumer per group. It returns once every group lists the
// process.
func (s *subject) startProcess(st rheo.Store, name string, groups ...string) (stop func()) {
	s.Helper()
	patient := patientStore{Store: st, HeartbeatKeeper: st.(store.HeartbeatKeeper), caseContext: s.Context}
	stream := rheo.New(patient, &rheo.Options{ProcessName: name}).Stream(s.stream.Name())
	started := s.clock.Now()
	var stops []func() error
	for i, group := range groups {
		handler := func(context.Context, *rheo.Delivery) error { return nil }
		consumer := rheo.NewConsumer(stream.Group(group), handler, &rheo.ConsumerOptions{Concurrency: i + 3})
		ctx, cancel := context.WithCancel(s.Context())
		result := make(chan error, 1)
		go func() { result <- consumer.Run(ctx) }()
		stops = append(stops, sync.OnceValue(func() error {
			cancel()
			return <-result
		}))
	}
	stop = func() {
		// Stop the consumers one at a time, because the last one could time out waiting for another's heartbeat to be
		// saved.
		for _, stopConsumer := range stops {
			s.noError(stopConsumer())
		}
	}
	s.Cleanup(stop)
	poll := time.NewTicker(5 * time.Millisecond)
	defer poll.Stop()
	for _, group := range groups {
		for !strings.Contains(s.describeProcesses(group), name) || !s.isKeptAliveSince(group, started) {
			// The loop can't run forever, because the store calls fail once the case times out.
			<-poll.C
		}
	}
	return stop
}

func (s *subject) isKeptAliveSince(group string, since time.Time) bool {
	s.Helper()
	passed := s.clock.Now().Sub(since)
	infos, err := s.store.Groups(s.Context(), s.stream.Name(), group)
	s.noError(err)
	return infos[0].HasConsumers && infos[0].Idle <= passed
}

func (s *subject) describeProcesses(group string) string {
	s.Helper()
	info, err := s.stream.Group(group).Info(s.Context())
	s.noError(err)
	equal(s, "HasConsumers", info.HasConsumers, len(info.Processes) > 0)
	var lines []string
	for _, p := range info.Processes {
		equal(s, "the process has a version", p.Version != "", true)
		lines = append(lines, fmt.Sprint(p.Name, " ", p.Concurrency))
	}
	return strings.Join(lines, ", ")
}

// Before each save, tickingStore advances the fake clock by the elapsed real time. Processes measure the times in a
// heartbeat with the real clock, so on a slow machine a frozen store clock would make them appear too early.
type tickingStore struct {
	rheo.Store
	store.HeartbeatKeeper
	advance func(time.Duration)

	mu       sync.Mutex
	tickedAt time.Time
}

func (t *tickingStore) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	t.mu.Lock()
	now := time.Now()
	t.advance(now.Sub(t.tickedAt).Round(time.Millisecond)) // the coarsest precision of any store
	t.tickedAt = now
	t.mu.Unlock()
	return t.HeartbeatKeeper.SaveHeartbeat(ctx, id, value)
}

func processIsListedUntilItStops(s *subject) {
	s.createStream(1, "g", "h", "unused")
	s.clock.Advance(time.Second)
	ticking := &tickingStore{Store: s.store, HeartbeatKeeper: s.store.(store.HeartbeatKeeper), advance: s.clock.Advance, tickedAt: time.Now()}
	stopB := s.startProcess(ticking, "pod-b", "g", "h")
	stopA := s.startProcess(ticking, "pod-a", "g")
	equal(s, "processes of g", s.describeProcesses("g"), "pod-a 3, pod-b 3")
	equal(s, "processes of h", s.describeProcesses("h"), "pod-b 4")
	equal(s, "processes of a group without any", s.describeProcesses("unused"), "")
	equal(s, "records", strings.Count(s.describeHeartbeats(), `"name"`), 2)
	stopB()
	equal(s, "processes of g after one has stopped", s.describeProcesses("g"), "pod-a 3")
	equal(s, "processes of h after its only one has stopped", s.describeProcesses("h"), "")
	stopA()
	equal(s, "processes of g after both have stopped", s.describeProcesses("g"), "")
}

// firstHeartbeatOnly simulates a process that is killed right after it starts, by dropping every heartbeat and
// KeepAlive call but the first.
type firstHeartbeatOnly struct {
	rheo.Store
	store.HeartbeatKeeper
	isSaved, isKeptAlive bool
}

func (f *firstHeartbeatOnly) SaveHeartbeat(ctx context.Context, id int64, value string) error {
	if f.isSaved {
		return nil
	}
	f.isSaved = true
	return f.HeartbeatKeeper.SaveHeartbeat(ctx, id, value)
}

func (f *firstHeartbeatOnly) KeepAlive(ctx context.Context, groups []store.GroupName) error {
	if f.isKeptAlive {
		return nil
	}
	f.isKeptAlive = true
	return f.Store.KeepAlive(ctx, groups)
}

func killedProcessIsGone(s *subject) {
	s.createStream(1, "g")
	s.clock.Advance(time.Second)
	s.startProcess(&firstHeartbeatOnly{Store: s.store, HeartbeatKeeper: s.store.(store.HeartbeatKeeper)}, "pod-a", "g")()
	s.clock.Advance(40 * time.Second)
	equal(s, "processes after two lost heartbeats", s.describeProcesses("g"), "pod-a 3")
	s.clock.Advance(10 * time.Second)
	equal(s, "processes after 50 seconds", s.describeProcesses("g"), "")
}

func unlistedProcessCounts(s *subject) {
	s.createStream(1, "g")
	s.clock.Advance(time.Second)
	s.noError(s.store.KeepAlive(s.Context(), []store.GroupName{{Stream: s.stream.Name(), Group: "g"}}))
	info, err := s.stream.Group("g").Info(s.Context())
	s.noError(err)
	equal(s, "HasConsumers", info.HasConsumers, true)
	equal(s, "processes", len(info.Processes), 0)
	s.clock.Advance(3 * time.Minute)
	equal(s, "processes three minutes later", s.describeProcesses("g"), "")
}

var timelineKeeper = ability{"records of the zero store.LimitGroup", func(s *subject) bool {
	keeper, ok := s.store.(store.LimitKeeper)
	if !ok {
		return false
	}
	_, _, err := keeper.ReadLimits(s.Context(), store.ReadLimitsRequest{Latest: 1})
	return !errors.Is(err, rheo.ErrNotFound)
}}

func timelinesAreKeptApart(s *subject) {
	s.createStream(1, "g")
	keeper := s.store.(store.LimitKeeper)
	read := func() []store.LimitRecord {
		records, _, err := keeper.ReadLimits(s.Context(), store.ReadLimitsRequest{IDs: []int64{1}})
		s.noError(err)
		return records
	}
	record := store.LimitRecord{ID: 1, Version: 7, Expires: s.clock.Now().Add(time.Hour).UnixMicro(), Value: "first"}
	for i, r := range []store.LimitRecord{record, {ID: 1, Version: 8, Value: "too late"}} {
		stored, err := keeper.SwapLimits(s.Context(), store.LimitGroup{}, []store.LimitSwap{{LimitRecord: r}})
		s.noError(err)
		equalList(s, "stored", stored, []bool{i == 0})
	}
	s.clock.Advance(2 * store.HeartbeatRetention)
	s.saveHeartbeat(1, "alive")
	equal(s, "heartbeats", s.describeHeartbeats(), "alive 0s")
	equal(s, "records of a group", len(s.readLimits(store.ReadLimitsRequest{Latest: 10})), 0)
	s.deleteStream()
	equalList(s, "records", read(), []store.LimitRecord{record})
	s.clock.Advance(time.Hour)
	_, err := keeper.RemoveLimits(s.Context(), store.LimitGroup{}, 10)
	s.noError(err)
	equal(s, "records after their expiry", len(read()), 0)
}

package rheocopy_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/rheocopy"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// world is a store with a stream s.
type world struct {
	*memstore.Store
	stream *rheo.Stream
	count  int
}

func newWorld() *world {
	s := memstore.New(nil)
	return &world{Store: s, stream: rheo.New(s, &rheo.Options{MaxPayload: 8 << 20}).Stream("s")}
}

func newSource(t *testing.T, config rheo.StreamConfig) *world {
	t.Helper()
	w := newWorld()
	check(w.EnsureStream(t.Context(), "s", config))
	return w
}

func (w *world) appendKeys(ctx context.Context, keys ...string) {
	for _, key := range keys {
		w.count++
		must(w.stream.Append(ctx, rheo.Event{ID: fmt.Sprint("e", w.count), Key: key, Type: fmt.Sprint("t", w.count%3), Payload: rheo.JSON(w.count)}))
	}
}

// handle fetches events, and settles them as decide says. It returns them.
func (w *world) handle(ctx context.Context, group string, most int, decide func(*rheo.Delivery) store.Settlement) []*rheo.Delivery {
	filter := groupConfigs[group].Filter
	for {
		deliveries, report, err := w.Fetch(ctx, store.FetchRequest{Stream: "s", Group: group, Max: most, LeaseDuration: time.Hour, Where: must(filter.Predicates())})
		check(err)
		for _, d := range deliveries {
			if s := decide(d); s.Outcome != "" {
				s.Lease = d.Lease
				must(w.Settle(ctx, store.SettleRequest{Stream: "s", Group: group, Settlements: []store.Settlement{s}}))
			}
		}
		if len(deliveries) > 0 || report.Skipped == 0 {
			return deliveries
		}
	}
}

func acknowledge(*rheo.Delivery) store.Settlement {
	return store.Settlement{Outcome: store.Acknowledge}
}

// finishAll returns the IDs that a group still gets, by their key.
func (w *world) finishAll(ctx context.Context, group string) map[string][]string {
	ids := make(map[string][]string)
	for {
		must(w.stream.Group(group).RetryNow(ctx))
		deliveries := w.handle(ctx, group, 100, acknowledge)
		if len(deliveries) == 0 {
			return ids
		}
		for _, d := range deliveries {
			ids[d.Key] = append(ids[d.Key], d.ID)
		}
	}
}

func (w *world) listKeys(ctx context.Context) map[string][]string {
	ids := make(map[string][]string)
	for _, e := range must(rheo.Collect(w.stream.Query(ctx, rheo.Filter{}, nil))) {
		ids[e.Key] = append(ids[e.Key], e.ID)
	}
	return ids
}

func (w *world) listLetters(ctx context.Context, group string) (letters []string) {
	for _, d := range must(rheo.Collect(w.stream.Group(group).DeadLetters(ctx, rheo.Filter{}))) {
		letters = append(letters, d.ID+" "+d.Reason)
	}
	slices.Sort(letters)
	return letters
}

// dyingStore ends a run after some writes, as a kill would. The last append may be stored in part.
type dyingStore struct {
	*memstore.Store
	left   int
	onCall func()
}

var errKilled = errors.New("killed")

func (s *dyingStore) count() error {
	if s.onCall != nil {
		s.onCall()
	}
	s.left--
	if s.left < 0 {
		return errKilled
	}
	return nil
}

func (s *dyingStore) Append(ctx context.Context, r store.AppendRequest, events []rheo.Event) ([]rheo.Event, int, error) {
	if err := s.count(); err != nil {
		if s.left == -1 {
			_, _, _ = s.Store.Append(ctx, r, slices.DeleteFunc(slices.Clone(events), func(e rheo.Event) bool { return e.Partition%2 == 1 }))
		}
		return nil, 0, err
	}
	return s.Store.Append(ctx, r, events)
}

func (s *dyingStore) Erase(ctx context.Context, r store.EraseRequest) (int64, error) {
	if err := s.count(); err != nil {
		return 0, err
	}
	return s.Store.Erase(ctx, r)
}

func (s *dyingStore) Settle(ctx context.Context, r store.SettleRequest) ([]error, error) {
	if err := s.count(); err != nil {
		return nil, err
	}
	return s.Store.Settle(ctx, r)
}

var groupConfigs = map[string]rheo.GroupConfig{
	"free":     {Ordering: rheo.OrderingNone},
	"keys":     {Ordering: rheo.OrderingKey},
	"limited":  {MaxPerKey: 1},
	"filtered": {Ordering: rheo.OrderingNone, Filter: rheo.Filter{Types: []string{"t1"}}},
	"idle":     {Ordering: rheo.OrderingNone},
}

// work does what a service does.
func (w *world) work(ctx context.Context, random *rand.Rand) {
	for range random.IntN(80) {
		w.appendKeys(ctx, fmt.Sprint("k", random.IntN(30)))
	}
	for _, group := range []string{"free", "keys", "limited", "filtered"} {
		w.handle(ctx, group, 1+random.IntN(50), func(d *rheo.Delivery) store.Settlement {
			switch random.IntN(12) {
			case 0:
				return store.Settlement{Outcome: store.Reject, Reason: "bad " + d.ID}
			case 1:
				return store.Settlement{Outcome: store.Retry, Reason: "later", Delay: time.Hour}
			case 2:
				return store.Settlement{Outcome: store.Release}
			}
			return acknowledge(d)
		})
	}
	if random.IntN(3) == 0 {
		must(w.stream.EraseKeys(ctx, fmt.Sprint("k", random.IntN(30))))
	}
}

func TestCopySurvivesKills(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	for seed := range uint64(10) {
		ctx, random := t.Context(), rand.New(rand.NewPCG(seed, 0))
		counts := [][2]int{{1, 16}, {4, 4}, {4, 8}, {3, 5}, {4, 1}}[seed%5]
		from, to := newSource(t, rheo.StreamConfig{Partitions: counts[0]}), newWorld()
		for name, config := range groupConfigs {
			must(from.stream.EnsureGroup(ctx, name, &config))
		}
		options := &rheocopy.Options{Partitions: counts[1]}
		for range 8 {
			from.work(ctx, random)
			if _, err := rheocopy.Copy(ctx, from, &dyingStore{Store: to.Store, left: random.IntN(40)}, "s", options); err != nil && !errors.Is(err, errKilled) {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		for _, run := range []func(context.Context, rheo.Store, rheo.Store, string, *rheocopy.Options) (rheocopy.Result, error){rheocopy.Copy, rheocopy.Compare} {
			if _, err := run(ctx, from, to, "s", options); err != nil {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		if got, want := to.listKeys(ctx), from.listKeys(ctx); !maps.EqualFunc(got, want, slices.Equal) {
			t.Fatalf("seed %d: events\n%v, want\n%v", seed, got, want)
		}
		for name, config := range groupConfigs {
			if got, want := to.listLetters(ctx, name), from.listLetters(ctx, name); !slices.Equal(got, want) {
				t.Errorf("seed %d: dead letters of %s\n%v, want\n%v", seed, name, got, want)
			}
			isSame := func(a, b []string) bool {
				return slices.Equal(a, b) || config.Ordering != rheo.OrderingKey && slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
			}
			if got, want := to.finishAll(ctx, name), from.finishAll(ctx, name); !maps.EqualFunc(got, want, isSame) {
				t.Errorf("seed %d: group %s gets\n%v, want\n%v", seed, name, got, want)
			}
		}
	}
}

func TestLastRunNoticesEachChange(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	for name, change := range map[string]func(*world){
		"append": func(w *world) { w.appendKeys(ctx, "carol") },
		"finish": func(w *world) { w.handle(ctx, "g", 1, acknowledge) },
		"erase":  func(w *world) { must(w.stream.EraseKeys(ctx, "bob")) },
		"schedule": func(w *world) {
			must(w.stream.Schedule(ctx, rheo.ScheduledEvent{At: time.Now().Add(time.Hour)}))
		},
	} {
		from, to := newSource(t, rheo.StreamConfig{}), newWorld()
		must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
		from.appendKeys(ctx, "alice", "bob")
		target := &dyingStore{Store: to.Store, left: 100}
		target.onCall = func() { target.onCall = nil; change(from) }
		if _, err := rheocopy.Copy(ctx, from, target, "s", nil); !errors.Is(err, rheocopy.ErrSourceChanged) {
			t.Errorf("%s: %v", name, err)
		}
		must(rheocopy.Copy(ctx, from, to, "s", nil))
		must(rheocopy.Compare(ctx, from, to, "s", nil))
		change(from)
		if _, err := rheocopy.Compare(ctx, from, to, "s", nil); name != "erase" && !errors.Is(err, rheo.ErrConflict) {
			t.Errorf("%s, compared: %v", name, err)
		}
	}
}

func TestFollowHoldsRetention(t *testing.T) {
	t.Parallel()
	from, to := newSource(t, rheo.StreamConfig{MaxEvents: 1}), newWorld()
	from.appendKeys(t.Context(), "alice", "bob")
	following, stop := context.WithCancel(t.Context())
	must(rheocopy.Follow(following, from, to, "s", &rheocopy.Options{Progress: func(done, total int64) {
		if done == total {
			stop()
		}
	}}))
	ctx := t.Context()
	from.appendKeys(ctx, "carol", "dave")
	must(from.stream.EraseKeys(ctx, "alice"))
	if n := must(from.stream.Trim(ctx)); n != 0 {
		t.Errorf("%d events were removed during the copy", n)
	}
	must(rheocopy.Copy(ctx, from, to, "s", nil))
	if got := slices.Sorted(maps.Keys(to.listKeys(ctx))); !slices.Equal(got, []string{"bob", "carol", "dave"}) {
		t.Errorf("the target has %v", got)
	}
	if n, config := must(from.stream.Trim(ctx)), must(to.stream.Info(ctx)).Config; n != 3 || config.MaxEvents != 1 {
		t.Errorf("%d events were removed after the copy; the target has %+v", n, config)
	}
}

func TestRemovedLimitsStayRemoved(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	ofProgram := rheo.StreamConfig{MaxAge: time.Hour, MaxEvents: 2, AbandonedAfter: 48 * time.Hour}
	for _, removal := range []rheo.StreamConfig{{MaxAge: -1}, {MaxEvents: -1}, {AbandonedAfter: -1}} {
		from, to := newSource(t, ofProgram), newWorld()
		want := must(must(rheo.New(from, &rheo.Options{IsOperator: true}).EnsureStream(ctx, "s", &removal)).Info(ctx)).Config
		must(rheocopy.Copy(ctx, from, to, "s", nil))
		restarted := must(rheo.New(to, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).EnsureStream(ctx, "s", &ofProgram))
		if got := must(restarted.Info(ctx)).Config; got != want {
			t.Errorf("after a restart, the copy has %+v, want %+v", got, want)
		}
	}
}

func TestDeadLetterThatTheLogHasLost(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from, to := newSource(t, rheo.StreamConfig{MaxEvents: 1}), newWorld()
	must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingNone}))
	from.appendKeys(ctx, "alice", "bob", "carol")
	from.handle(ctx, "g", 1, func(*rheo.Delivery) store.Settlement {
		return store.Settlement{Outcome: store.Reject, Reason: "no card"}
	})
	from.handle(ctx, "g", 2, acknowledge)
	must(from.stream.Trim(ctx))
	must(rheocopy.Copy(ctx, from, to, "s", &rheocopy.Options{Partitions: 2}))
	if got := to.listLetters(ctx, "g"); !slices.Equal(got, []string{"e1 no card"}) || len(to.finishAll(ctx, "g")) > 0 {
		t.Errorf("dead letters %v", got)
	}
}

func TestCopyRefusesTargetWithOtherEvents(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	from, used, later := newSource(t, rheo.StreamConfig{}), newSource(t, rheo.StreamConfig{}), newWorld()
	must(rheocopy.Copy(ctx, from, later, "s", nil))
	for _, to := range []*world{used, later} {
		to.appendKeys(ctx, "alice")
		if _, err := rheocopy.Copy(ctx, from, to, "s", nil); !errors.Is(err, rheo.ErrConflict) {
			t.Error(err)
		}
	}
	check(later.stream.Delete(ctx))
	must(rheocopy.Copy(ctx, from, later, "s", nil))
}

func exportAndImport(ctx context.Context, from, to *world, filter rheo.Filter) (rheocopy.Result, string) {
	var file bytes.Buffer
	must(rheocopy.Export(ctx, from, "s", &file, &rheocopy.ExportOptions{Filter: filter}))
	return must(rheocopy.Import(ctx, to, "s", func(yield func([]byte, error) bool) {
		bytes.Lines(file.Bytes())(func(line []byte) bool { return yield(line, nil) })
	}, nil)), file.String()
}

func TestWhatWentInComesOut(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	ctx := t.Context()
	for _, partitions := range []int{2, 6} {
		for name, move := range map[string]func(from, to *world){
			"export": func(from, to *world) { exportAndImport(ctx, from, to, rheo.Filter{}) },
			"copy":   func(from, to *world) { must(rheocopy.Copy(ctx, from, to, "s", nil)) },
		} {
			from, to := newSource(t, rheo.StreamConfig{Partitions: 2}), newSource(t, rheo.StreamConfig{Partitions: partitions})
			other := "bob"
			for must(from.stream.PartitionOf(ctx, other)) == must(from.stream.PartitionOf(ctx, "alice")) {
				other += "b"
			}
			at := time.Now().Add(time.Hour).Truncate(time.Second)
			ofAlice := []rheo.Event{{ID: "news", Key: "alice", Timestamp: at}, {ID: "order", Key: "alice"}}
			must(from.stream.Append(ctx, ofAlice[0], rheo.Event{ID: "news", Key: other, Timestamp: at, Payload: rheo.JSON(strings.Repeat("x", 2<<20))}))
			must(from.stream.Schedule(ctx, rheo.ScheduledEvent{Event: rheo.Event{ID: "later", Key: other}, Name: "reminder", At: at}))
			move(from, to)
			must(from.stream.Append(ctx, ofAlice[1]))
			must(from.stream.EraseKeys(ctx, "alice"))
			move(from, to)
			must(to.stream.Append(ctx, ofAlice...))
			if got := to.listKeys(ctx); len(got) != 1 || len(got[other]) != 1 {
				t.Errorf("%s to %d partitions: %v", name, partitions, got)
			}
			got := must(rheo.Collect(to.stream.Scheduled(ctx, rheo.Filter{})))
			if len(got) != 1 || got[0].ID != "later" || got[0].Name != "reminder" || !got[0].At.Equal(at) || !got[0].Timestamp.IsZero() {
				t.Errorf("%s to %d partitions: scheduled %+v", name, partitions, got)
			}
			if _, file := exportAndImport(ctx, from, to, rheo.Filter{Keys: []string{other}}); strings.Contains(file, `"erased"`) {
				t.Errorf("the export of one key has erased IDs")
			}
		}
	}
}

func FuzzImport(f *testing.F) {
	f.Add(`{"id":"a","payload":1}`, `{"erased":{"id":"a","partition":1,"partitions":2}}`)
	f.Add(`{"scheduled":{"id":"a","at":"2030-01-01T00:00:00Z"}}`, `null`)
	f.Fuzz(func(t *testing.T, first, second string) {
		to := newSource(t, rheo.StreamConfig{Partitions: 2})
		_, err := rheocopy.Import(t.Context(), to, "s", func(yield func([]byte, error) bool) {
			_ = yield([]byte(first), nil) && yield([]byte(second), nil)
		}, nil)
		if err != nil && !errors.Is(err, rheo.ErrInvalid) && !errors.Is(err, rheo.ErrConflict) {
			t.Error(err)
		}
	})
}

func TestCopyOfMoreSeparateEventsThanALedgerHas(t *testing.T) {
	t.Parallel()
	const n = 10_100
	ctx, from, to := t.Context(), newSource(t, rheo.StreamConfig{Partitions: 1}), newWorld()
	must(from.stream.EnsureGroup(ctx, "g", &rheo.GroupConfig{Ordering: rheo.OrderingKey}))
	for range 4 {
		must(from.stream.Append(ctx, slices.Repeat([]rheo.Event{{Key: "down"}, {}}, n/4)...))
	}
	decide := func(d *rheo.Delivery) store.Settlement {
		if d.Key == "" {
			return acknowledge(d)
		}
		return store.Settlement{Outcome: store.Retry, Delay: time.Hour}
	}
	for most := 1; len(from.handle(ctx, "g", most, decide)) > 0; {
		most = 1000
	}
	must(rheocopy.Copy(ctx, from, to, "s", nil))
	if info := must(to.stream.Group("g").Info(ctx)); info.Unfinished != n {
		t.Errorf("the copy has %d unfinished events, want %d", info.Unfinished, n)
	}
}

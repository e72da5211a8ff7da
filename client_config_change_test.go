package rheo_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

// loggedStore starts processes on one store, and keeps what they log.
type loggedStore struct {
	*testing.T
	store rheo.Store
	log   strings.Builder
}

func (s *loggedStore) newClient() *rheo.Client {
	withoutTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == "stream" || a.Key == "group" {
			return slog.Attr{}
		}
		return a
	}
	return rheo.New(s.store, &rheo.Options{Logger: slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{ReplaceAttr: withoutTime}))})
}

// start ensures the stream s and its group g.
func (s *loggedStore) start(forStream rheo.StreamConfig, forGroup rheo.GroupConfig) *rheo.Group {
	s.Helper()
	stream, err := s.newClient().EnsureStream(s.Context(), "s", &forStream)
	s.noError(err)
	group, err := stream.EnsureGroup(s.Context(), "g", &forGroup)
	s.noError(err)
	return group
}

func (s *loggedStore) noError(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// checkLog checks what was logged since the last check. Each wanted line is a level, and the end of the line.
func (s *loggedStore) checkLog(want ...string) {
	s.Helper()
	log := s.log.String()
	s.log.Reset()
	lines := strings.Split(log, "\n")
	if len(lines)-1 != len(want) {
		s.Fatalf("the log is\n%swant %q", log, want)
	}
	for i := range want {
		level, end, _ := strings.Cut(want[i], " ")
		if !strings.HasPrefix(lines[i], "level="+level) || !strings.HasSuffix(lines[i], end) {
			s.Fatalf("the log is\n%swant %q", log, want)
		}
	}
}

// foreignStore stands for a store that somebody else has written: no change finds its way back to the client.
type foreignStore struct {
	rheo.Store
	dropsRevision bool
}

func (foreignStore) Capabilities() store.Capabilities { return store.Capabilities{} }

func (s foreignStore) EnsureStream(_ context.Context, name string, c rheo.StreamConfig) error {
	if s.dropsRevision {
		c.Revision = 0
	}
	return s.Store.EnsureStream(context.Background(), name, c) //nolint:contextcheck // without the values of the call
}

func (s foreignStore) EnsureGroup(_ context.Context, stream, name string, c rheo.GroupConfig, after []int64) error {
	return s.Store.EnsureGroup(context.Background(), stream, name, c, after) //nolint:contextcheck // without the values of the call
}

func withTypes(types ...string) rheo.Filter { return rheo.Filter{Types: types} }

func TestChangesAreLogged(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	type stream = rheo.StreamConfig
	type group = rheo.GroupConfig
	for name, st := range map[string]rheo.Store{"own": memstore.New(nil), "foreign": foreignStore{Store: memstore.New(nil)}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &loggedStore{T: t, store: st}
			s.start(stream{MaxAge: 7 * day}, group{Filter: withTypes("a")})
			s.checkLog("INFO events=0 removed=0")
			s.start(stream{MaxAge: 30 * day}, group{MaxAttempts: -1, Filter: withTypes("a", "b")})
			s.checkLog("INFO setting=MaxAge old=7d new=30d", "INFO setting=MaxAttempts old=25 new=none", `INFO new="{\"types\":[\"a\",\"b\"]}"`)
			s.start(stream{MaxAge: 30 * day, MaxEvents: -1}, group{Start: rheo.End, MaxAttempts: -1, Filter: withTypes("b", "a")})
			s.checkLog()
			s.start(stream{MaxAge: 90 * time.Minute}, group{MaxAttempts: -1, Filter: withTypes("a", "b")})
			s.checkLog("WARN setting=MaxAge stored=30d wanted=1h30m stored_revision=0")
			s.start(stream{MaxAge: 90 * time.Minute, MaxEvents: 5, AbandonedAfter: time.Hour, Revision: 1}, group{MaxAttempts: 3, Filter: withTypes("a", "c")})
			s.checkLog("WARN old=30d new=1h30m", "WARN old=none new=5", "WARN old=none new=1h", "INFO old=none new=1", "WARN old=none new=3",
				`INFO [\"a\",\"b\",\"c\"]}"`, "INFO types=[b]")

			s.start(stream{Revision: 2}, group{Revision: 2})
			const noFilter = `WARN only_stored="{\"types\":[\"a\",\"b\",\"c\"]}"`
			const limits, attempts = `INFO only_stored="MaxAge=1h30m, AbandonedAfter=1h"`, `INFO only_stored="MaxAttempts=3"`
			s.checkLog("INFO setting=Revision old=1 new=2", `INFO only_stored="MaxAge=1h30m, MaxEvents=5, AbandonedAfter=1h"`,
				"INFO setting=Revision old=none new=2", noFilter, attempts)
			s.start(stream{MaxEvents: 5, Revision: 1}, group{Start: rheo.End, MaxPerKey: -1, Filter: withTypes("c", "b", "a"), Revision: 2})
			s.checkLog(limits, attempts)
			s.start(stream{MaxEvents: 4, Revision: 1}, group{MaxAttempts: 9, Revision: 2})
			s.checkLog("WARN stored=5 wanted=4 revision=1 stored_revision=2", limits, "WARN stored=3 wanted=9 revision=2 stored_revision=2", noFilter)
		})
	}
}

func TestSetOrderingIsLogged(t *testing.T) {
	t.Parallel()
	s := &loggedStore{T: t, store: memstore.New(nil)}
	g := s.start(rheo.StreamConfig{}, rheo.GroupConfig{MaxPerKey: 2})
	s.log.Reset()
	s.noError(g.SetOrdering(t.Context(), rheo.OrderingKey))
	s.checkLog("INFO setting=Ordering old=none new=key", "INFO setting=MaxPerKey old=2 new=none")
}

func TestStoreThatDropsRevision(t *testing.T) {
	t.Parallel()
	s := &loggedStore{T: t, store: foreignStore{Store: memstore.New(nil), dropsRevision: true}}
	_, err := s.newClient().EnsureStream(t.Context(), "s", &rheo.StreamConfig{Revision: 3})
	s.noError(err)
	s.checkLog(`WARN the last process that starts decides the settings" revision=3`)
}

// lostReplies is a store whose EnsureStream works, and cannot say so.
type lostReplies struct{ rheo.Store }

func (s lostReplies) EnsureStream(ctx context.Context, name string, c rheo.StreamConfig) error {
	return errors.Join(rheo.ErrAmbiguous, s.Store.EnsureStream(ctx, name, c))
}

func TestChangeWithUnknownOutcomeIsLogged(t *testing.T) {
	t.Parallel()
	s := &loggedStore{T: t, store: memstore.New(nil)}
	s.start(rheo.StreamConfig{}, rheo.GroupConfig{})
	s.log.Reset()
	s.store = lostReplies{s.store}
	if _, err := s.newClient().EnsureStream(t.Context(), "s", &rheo.StreamConfig{MaxEvents: 5}); !errors.Is(err, rheo.ErrAmbiguous) {
		t.Fatal(err)
	}
	s.checkLog(`WARN may have changed; events are removed sooner" setting=MaxEvents old=none new=5`)
}

func TestNegativeRevisionIsRefused(t *testing.T) {
	t.Parallel()
	client := rheo.New(memstore.New(nil), nil)
	_, streamErr := client.EnsureStream(t.Context(), "s", &rheo.StreamConfig{Revision: -1})
	_, groupErr := client.Stream("s").EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Revision: -1})
	if !errors.Is(streamErr, rheo.ErrInvalid) || !errors.Is(groupErr, rheo.ErrInvalid) {
		t.Errorf("got %v and %v", streamErr, groupErr)
	}
}

func TestNewGroupIsLogged(t *testing.T) {
	t.Parallel()
	s := &loggedStore{T: t, store: memstore.New(nil)}
	stream, err := s.newClient().EnsureStream(t.Context(), "s", &rheo.StreamConfig{MaxEvents: 40})
	s.noError(err)
	first := time.Date(2026, time.March, 1, 0, 0, 0, 0, time.UTC)
	for i := range 100 {
		_, err := stream.Append(t.Context(), rheo.Event{Timestamp: first.Add(time.Duration(i) * time.Hour)})
		s.noError(err)
	}
	_, err = stream.Trim(t.Context())
	s.noError(err)
	for name, c := range map[string]struct {
		start rheo.Position
		want  string
	}{
		"beginning":    {rheo.Beginning, "WARN events=40 removed=60"},
		"end":          {rheo.End, "INFO events=0 removed=0"},
		"removed":      {"50", "WARN events=40 removed=10"},
		"kept":         {"70", "INFO events=30 removed=0"},
		"time-removed": {rheo.PositionAt(first), "WARN events=40 removed=60"},
		"time-kept":    {rheo.PositionAt(first.Add(90 * time.Hour)), "INFO events=10 removed=0"},
	} {
		for range 2 {
			_, err := stream.EnsureGroup(t.Context(), name, &rheo.GroupConfig{Start: c.start})
			s.noError(err)
		}
		s.checkLog(c.want)
	}
}

func TestDeleteWarnsOfConsumers(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(context.Context, *rheo.Group) error{
		"group":  func(ctx context.Context, g *rheo.Group) error { return g.Delete(ctx) },
		"stream": func(ctx context.Context, g *rheo.Group) error { return g.Stream().Delete(ctx) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				s := &loggedStore{T: t, store: memstore.New(nil)}
				s.noError(remove(t.Context(), s.start(rheo.StreamConfig{}, rheo.GroupConfig{})))
				s.checkLog("INFO events=0 removed=0")

				g := s.start(rheo.StreamConfig{}, rheo.GroupConfig{})
				s.log.Reset()
				elsewhere := rheo.New(s.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler)}).Stream("s").Group("g")
				ended := make(chan error)
				go func() {
					ended <- rheo.NewConsumer(elsewhere, func(context.Context, *rheo.Delivery) error { return nil }, nil).Run(t.Context())
				}()
				time.Sleep(100 * time.Second)
				s.noError(remove(t.Context(), g))
				s.checkLog("WARN last_report=10s")
				<-ended
			})
		})
	}
}

func TestFilterThatHidesEventsIsLogged(t *testing.T) {
	t.Parallel()
	s := &loggedStore{T: t, store: memstore.New(nil)}
	s.start(rheo.StreamConfig{}, rheo.GroupConfig{Filter: withTypes("a", "b", "c"), Revision: 2})
	operator := rheo.New(s.store, &rheo.Options{Logger: slog.New(slog.DiscardHandler), IsOperator: true})
	_, err := operator.Stream("s").EnsureGroup(t.Context(), "g", &rheo.GroupConfig{Filter: withTypes("a", "b")})
	s.noError(err)
	for _, test := range []struct {
		filter   rheo.Filter
		revision int
		hides    bool
	}{{rheo.Filter{Types: []string{"a"}, Keys: []string{"k"}}, 2, false}, {withTypes("a", "c"), 2, true}, {withTypes("a", "b", "c"), 1, true}} {
		s.log.Reset()
		s.start(rheo.StreamConfig{}, rheo.GroupConfig{Filter: test.filter, Revision: test.revision})
		log := s.log.String()
		if !strings.Contains(log, "raise Revision") || strings.Contains(log, "excludes events that this program asks for") != test.hides {
			t.Errorf("for %+v, the log is %s", test, log)
		}
	}
}

package prove

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/cmd/rheo/internal/database"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/memstore"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// changedDatabase is a database in memory whose sandbox a test has changed.
type changedDatabase struct {
	database.Database
	change func(*database.Sandbox)
}

func (d changedDatabase) Sandbox(name database.SandboxName) database.Sandbox {
	sandbox := d.Database.Sandbox(name)
	d.change(&sandbox)
	return sandbox
}

func runProof(ctx context.Context, topic string, change func(*database.Sandbox)) (results []Result, err error) {
	p := &Proof{
		Connect: func(context.Context, database.WrapConn) (database.Database, error) {
			return changedDatabase{database.Memory(), change}, nil
		},
		Topics: []string{topic},
		Report: func(r Result) error { results = append(results, r); return nil },
		Tell:   func(string) {},
	}
	err = p.Run(ctx)
	return results, err
}

func listBroken(results []Result) (promises []string) {
	for _, r := range results {
		if r.Outcome == Broken {
			promises = append(promises, r.Promise)
		}
	}
	return promises
}

type storeWithoutErase struct{ rheo.Store }

func (storeWithoutErase) Erase(context.Context, store.EraseRequest) (int64, error) { return 0, nil }

func TestBugInStore(t *testing.T) {
	t.Parallel()
	results, err := runProof(t.Context(), "erase", func(s *database.Sandbox) {
		open := s.Open
		s.Open = func(clock database.Clock) rheo.Store { return storeWithoutErase{open(clock)} }
	})
	if broken := listBroken(results); err != nil || !slices.Contains(broken, "for every group an erased event is finished") {
		t.Errorf("broken: %q, %v", broken, err)
	}
}

func TestStoreWithStreamsIsLeftAlone(t *testing.T) {
	t.Parallel()
	used := memstore.New(nil)
	orders, err := rheo.New(used, nil).EnsureStream(t.Context(), "orders", nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := runProof(t.Context(), "due", func(s *database.Sandbox) { s.Open = func(database.Clock) rheo.Store { return used } }); err == nil {
		t.Error("the proof has used the store")
	}
	if _, err := orders.Info(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestFailedRemovalIsReportedAfterInterruption(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := runProof(ctx, "due", func(s *database.Sandbox) {
		cancel()
		s.Remove = func(context.Context) error { return rheo.ErrUnavailable }
	})
	if !errors.Is(err, ErrNotRemoved) || errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}

type storeWithoutFetch struct{ rheo.Store }

func (storeWithoutFetch) Fetch(context.Context, store.FetchRequest) ([]*rheo.Delivery, store.FetchReport, error) {
	return nil, store.FetchReport{}, rheo.ErrUnavailable
}

func TestCampaignFindsConsumersThatNeverRecover(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		stuck := storeWithoutFetch{memstore.New(nil)}
		results, err := runProof(t.Context(), faultsTopic, func(s *database.Sandbox) {
			s.HasServer, s.Open = true, func(database.Clock) rheo.Store { return stuck }
		})
		if err != nil || len(listBroken(results)) != 1 {
			t.Errorf("%+v, %v", results, err)
		}
	})
}

func TestHistory(t *testing.T) {
	t.Parallel()
	event := func(id string, sequence int64) rheo.Event { return rheo.Event{ID: id, Key: "k", Sequence: sequence} }
	a, b := event("a", 1), event("b", 2)
	type events = []rheo.Event
	if broken := listBroken((&history{confirmed: events{a, b}, log: events{a, b}, handled: events{a, b, a}}).checkPromises()); broken != nil {
		t.Errorf("a second delivery breaks %q", broken)
	}
	for promise, h := range map[string]history{
		"every confirmed event is in the log":             {confirmed: events{a, b}, log: events{a}, handled: events{a}},
		"a repeated append stores nothing twice":          {log: events{a, event("a", 2)}, handled: events{a, event("a", 2)}},
		"sequences have no gaps":                          {log: events{b}, handled: events{b}},
		"every event is delivered":                        {log: events{a, b}, handled: events{a}},
		"events with the same key are delivered in order": {log: events{a, b}, handled: events{b, a}},
		"no good event becomes a dead letter":             {deadLetters: 1},
	} {
		if broken := listBroken(h.checkPromises()); !slices.Equal(broken, []string{promise}) {
			t.Errorf("broken: %q, want %q", broken, promise)
		}
	}
}

func TestCutter(t *testing.T) {
	t.Parallel()
	const requests = 100
	var c cutter
	var lostRequests, lostReplies int
	for range wantedCuts + 5 {
		client, server := net.Pipe()
		var echo sync.WaitGroup
		var received, answered int64
		echo.Go(func() { received, _ = io.Copy(server, server) })
		for conn := c.wrapConn(client); answered < requests; answered++ {
			_, _ = conn.Write([]byte{1})
			if _, err := conn.Read([]byte{0}); err != nil {
				break
			}
		}
		client.Close()
		echo.Wait()
		switch {
		case answered < loginWrites:
			t.Errorf("a connection was cut after %d requests", answered)
		case received > answered:
			lostReplies++
		case answered < requests:
			lostRequests++
		}
	}
	if lostRequests != 10 || lostReplies != 20 {
		t.Errorf("%d requests and %d replies were lost", lostRequests, lostReplies)
	}
}

package storetest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

// These cases cover cancellation and Close. A call whose context is already cancelled changes nothing, and a call that
// is cancelled midway is safe to repeat.

func contextCases() []testCase {
	return []testCase{
		{name: "a call with a cancelled context changes nothing", run: cancelledContext},
		{name: "a call after its deadline changes nothing", run: expiredContext},
		{name: "a context that ends during a call damages nothing", run: contextEndsDuringCall},
		{name: "a closed store refuses every call", needs: []ability{closer}, run: closedStore},
		{name: "a store can be closed twice", needs: []ability{closer}, run: closedTwice},
		{name: "several clients can share a store", run: severalClients},
	}
}

// describeAll returns a snapshot of all streams and groups, for checking that a call has changed nothing.
func (s *subject) describeAll() string {
	s.Helper()
	streams, err := s.client.Streams(s.Context())
	s.noError(err)
	var text strings.Builder
	fmt.Fprintf(&text, "%+v", streams)
	for i := range streams {
		groups, err := s.client.Stream(streams[i].Name).Groups(s.Context())
		s.noError(err)
		for j := range groups {
			fmt.Fprintf(&text, "\n%+v", groups[j])
		}
	}
	return text.String()
}

func (s *subject) checkEndedContext(ctx context.Context, cause error) {
	s.Helper()
	s.createStream(1, "g")
	s.fillPartition(0, 3)
	d := s.fetchNext("g", 1)[0]
	before := s.describeAll()
	all := append(allCalls(), call{"Store.Settle with a valid lease", aGroup, func(ctx context.Context, st rheo.Store, stream, group string) error {
		results, err := st.Settle(ctx, store.SettleRequest{Stream: stream, Group: group, Settlements: settlementsAs(store.Acknowledge, d)})
		return joinErrors(results, err)
	}}, call{"Store.Renew with a valid lease", aGroup, func(ctx context.Context, st rheo.Store, stream, group string) error {
		results, err := st.Renew(ctx, store.RenewRequest{Stream: stream, Group: group, Leases: []store.Lease{d.Lease}, LeaseDuration: time.Hour})
		return joinErrors(results, err)
	}})
	for _, c := range all {
		stream := s.stream.Name()
		group := "g"
		if strings.Contains(c.name, "Ensure") {
			stream = s.stream.Name()
			group = "new"
		}
		if c.needs == nothing {
			stream = "new"
		}
		err := c.do(ctx, s.store, stream, group)
		if !errors.Is(err, cause) || errors.Is(err, rheo.ErrUnavailable) || errors.Is(err, rheo.ErrAmbiguous) {
			s.Fatalf("%s: the error is %v, want one that wraps only %q", c.name, err, cause)
		}
		equal(s, "everything after "+c.name, s.describeAll(), before)
	}
	s.ack(d)
	s.fetchAll("g", 2, 3)
}

func cancelledContext(s *subject) {
	ctx, cancel := context.WithCancel(s.Context())
	cancel()
	s.checkEndedContext(ctx, context.Canceled)
}

func expiredContext(s *subject) {
	ctx, cancel := context.WithDeadline(s.Context(), time.Now().Add(-time.Second))
	defer cancel()
	s.checkEndedContext(ctx, context.DeadlineExceeded)
}

// Repeating an interrupted append must complete it, and an interrupted fetch or settlement must not lose an event.
func contextEndsDuringCall(s *subject) {
	s.createStream(1, "g")
	for i := range s.scaleCount(40) {
		batch := newEvents(idAt(0, int64(2*i+1)), idAt(0, int64(2*i+2)))
		ctx, cancel := context.WithCancel(s.Context())
		s.runTogether(2, func(j int) error {
			if j == i%2 {
				cancel()
				return nil
			}
			_, _ = s.stream.Append(ctx, batch...)
			deliveries, _, _ := s.store.Fetch(ctx, store.FetchRequest{
				Stream: s.stream.Name(), Group: "g", Consumer: "consumer", Max: 10, LeaseDuration: leaseDuration,
			})
			_, _ = s.store.Settle(ctx, store.SettleRequest{
				Stream: s.stream.Name(), Group: "g", Settlements: settlementsAs(store.Acknowledge, deliveries...),
			})
			return nil
		})
		s.appendEvents(batch...)
		equal(s, "events", len(s.readPartition(0)), 2*i+2)
	}
	s.expireLeases()
	s.finishAll("g")
	equal(s, "lag", s.groupLag("g"), 0)
}

func closedStore(s *subject) {
	s.createStream(1, "g")
	s.fillPartition(0, 1)
	s.closeStore(s.store)
	for _, c := range allCalls() {
		s.checkError(c.name, c.do(s.Context(), s.store, s.stream.Name(), "g"), rheo.ErrClosed)
	}
}

func closedTwice(s *subject) {
	s.createStream(1)
	s.closeStore(s.store)
	s.closeStore(s.store)
}

func severalClients(s *subject) {
	s.createStream(1, "g")
	other := newClient(s.store)
	stream, err := other.EnsureStream(s.Context(), "by the other", nil)
	s.noError(err)
	_, err = s.client.Stream("by the other").Append(s.Context(), newEvent("e1"))
	s.noError(err)
	info, err := stream.Info(s.Context())
	s.noError(err)
	equal(s, "events", info.Events, 1)
	s.fillPartition(0, 2)
	s.finishAll("g")
	groups, err := other.Stream(s.stream.Name()).Groups(s.Context())
	s.noError(err)
	equal(s, "groups", len(groups), 1)
	equal(s, "lag", groups[0].Lag, 0)
}

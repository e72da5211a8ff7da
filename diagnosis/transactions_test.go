package diagnosis_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/diagnosis"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// emptyDatabase is a database/sql driver that has transactions and nothing else.
type emptyDatabase struct{ refusal error }

func (d emptyDatabase) Connect(context.Context) (driver.Conn, error) { return d, d.refusal }
func (emptyDatabase) Driver() driver.Driver                          { return nil }
func (emptyDatabase) Prepare(string) (driver.Stmt, error)            { return nil, errors.ErrUnsupported }
func (emptyDatabase) Close() error                                   { return nil }
func (d emptyDatabase) Begin() (driver.Tx, error)                    { return d, nil }
func (emptyDatabase) Commit() error                                  { return nil }
func (emptyDatabase) Rollback() error                                { return nil }

func (s *service) inTx(refusal error, handler rheo.Handler) rheo.Handler {
	db := sql.OpenDB(emptyDatabase{refusal})
	db.SetMaxOpenConns(4)
	s.Cleanup(func() { s.must(db.Close()) })
	return func(ctx context.Context, d *rheo.Delivery) error {
		return storeparts.RunHandlerTx(ctx, db, d, func(*sql.Tx) error { return handler(ctx, d) })
	}
}

func TestVerdictOnTransactions(t *testing.T) {
	tier.SlowWithRace(t)
	t.Parallel()
	simulate(t, "a transaction that never begins", plain, func(s *service) {
		s.add(50, "")
		s.start(s.inTx(&net.OpError{Op: "dial", Err: errors.New("connection refused")}, succeed), nil)
		s.expect(11*time.Minute, diagnosis.Critical, "all_failing", "could not begin", "connection refused")
	})
	for _, key := range []string{"", "acme"} {
		simulate(t, "a hanging call with the key "+key, plain, func(s *service) {
			_, err := s.group.Stream().Append(s.Context(), rheo.Event{ID: "order-17", Key: key})
			s.must(err)
			s.feed("ann", "bob")
			s.start(s.inTx(nil, func(ctx context.Context, d *rheo.Delivery) error {
				if d.ID == "order-17" {
					return hang(s.Context(), d)
				}
				return succeed(ctx, d)
			}), &rheo.ConsumerOptions{HandlerTimeout: 5 * time.Second})
			s.pass(time.Minute)
			for range 5 {
				s.pass(100 * time.Second)
				state := s.read(nil)
				for state.Group.InFlight > 0 { // a call that has only just started is no finding yet
					s.pass(1100 * time.Millisecond)
					state = s.read(nil)
				}
				findings := diagnosis.Diagnose(state).Findings
				if !slices.ContainsFunc(findings, func(f diagnosis.Finding) bool { return strings.Contains(f.Detail, "order-17") }) {
					s.Errorf("no finding names the event: %+v", findings)
				}
			}
		})
	}
}

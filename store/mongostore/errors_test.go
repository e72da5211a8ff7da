package mongostore

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver"

	"github.com/rheo-go/rheo"
)

// newUnreachable returns a store whose server does not exist.
func newUnreachable(t *testing.T) *mongoStore {
	t.Helper()
	client, err := mongo.Connect(options.Client().ApplyURI("mongodb://127.0.0.1:1"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = client.Disconnect(context.WithoutCancel(t.Context())) })
	return New(client.Database("d"), nil).mongo
}

func TestConvertError(t *testing.T) {
	t.Parallel()
	m := newUnreachable(t)
	command := func(code int32, labels ...string) error { return mongo.CommandError{Code: code, Labels: labels} }
	write := func(code int) error { return mongo.WriteException{WriteErrors: mongo.WriteErrors{{Code: code}}} }
	unconfirmed := mongo.BulkWriteException{WriteConcernError: &mongo.WriteConcernError{Code: 64}}
	const cleared = "connection pool for h:1 was cleared because another operation failed with: auth error: "
	for _, tt := range []struct {
		name                  string
		err                   error
		afterRead, afterWrite error
	}{
		{"connection lost", command(0, "NetworkError"), rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{"connection lost with the context", mongo.CommandError{Labels: []string{"NetworkError"}, Wrapped: context.Canceled}, rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{"no server", errors.New("server selection error"), rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"timeout of the driver", fmt.Errorf("waiting for a connection: %w", context.DeadlineExceeded), rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"no connection", command(0, "NetworkError", "SystemOverloadedError"), rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"connections closed", command(0, "TransientTransactionError"), rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"connections closed after a lost login", mongo.CommandError{Message: cleared + "EOF"}, rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"connections closed after a refused login", mongo.CommandError{Message: cleared + "(AuthenticationFailed) No."}, rheo.ErrRefused, rheo.ErrRefused},
		{"disconnected client", mongo.ErrClientDisconnected, rheo.ErrClosed, rheo.ErrClosed},
		{"not primary", command(10107), rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"nothing written", command(11602, "NoWritesPerformed"), rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"interrupted", command(11602), rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{"time limit", command(50), rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{"no majority", unconfirmed, rheo.ErrAmbiguous, rheo.ErrAmbiguous},
		{"write conflict", write(112), rheo.ErrUnavailable, rheo.ErrUnavailable},
		{"not allowed", command(13), rheo.ErrRefused, rheo.ErrRefused},
		{"wrong password", command(18), rheo.ErrRefused, rheo.ErrRefused},
		{"too large", write(10334), rheo.ErrInvalid, rheo.ErrInvalid},
		{"too large for the cache", write(388), rheo.ErrInvalid, rheo.ErrInvalid},
		{"a transaction that reads from secondaries", driver.ErrNonPrimaryReadPref, rheo.ErrInvalid, rheo.ErrInvalid},
		{"automatic encryption by the library", mongo.MongocryptError{Code: 1}, rheo.ErrRefused, rheo.ErrRefused},
		{"automatic encryption by mongocryptd", mongo.MongocryptdError{Wrapped: command(31011)}, rheo.ErrRefused, rheo.ErrRefused},
		{"a sharded log on MongoDB 5.0", command(28769), rheo.ErrRefused, rheo.ErrRefused},
		{"a shard without a primary", command(133), rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{"an unknown code", command(987654), rheo.ErrUnavailable, rheo.ErrAmbiguous},
		{"a bad value", command(2), rheo.ErrRefused, rheo.ErrRefused},
	} {
		for _, got := range []struct{ err, want error }{
			{m.readError(t.Context(), tt.err), tt.afterRead}, {m.writeError(t.Context(), tt.err), tt.afterWrite},
		} {
			if !errors.Is(got.err, got.want) || !errors.As(got.err, new(mongo.ServerError)) && !errors.Is(got.err, tt.err) {
				t.Errorf("%s: %v, want %v", tt.name, got.err, got.want)
			}
		}
	}
	if m.writeError(t.Context(), nil) != nil {
		t.Error("no error became one")
	}
}

// TestContextEnds checks that a call whose context has ended returns the context's error, unless it may have changed something.
func TestContextEnds(t *testing.T) {
	t.Parallel()
	m := newUnreachable(t)
	lost := mongo.CommandError{Labels: []string{"NetworkError"}, Wrapped: context.Canceled}
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	late, cancel := context.WithDeadline(t.Context(), time.Now())
	defer cancel()
	early, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	for _, tt := range []struct {
		name      string
		got, want error
	}{
		{"a canceled read", m.readError(canceled, lost), context.Canceled},
		{"a canceled read that the server has stopped", m.readError(canceled, mongo.CommandError{Code: 11601}), context.Canceled},
		{"a write that was canceled before it was sent", m.writeError(canceled, context.Canceled), context.Canceled},
		{"a write that was canceled after it was sent", m.writeError(canceled, lost), rheo.ErrAmbiguous},
		{"a read after the deadline", m.readError(late, errors.New("i/o timeout")), context.DeadlineExceeded},
		{"a write that had too little time", m.writeError(early, driver.ErrDeadlineWouldBeExceeded), context.DeadlineExceeded},
		{"a read that the server has stopped at the deadline", m.readError(early, mongo.CommandError{Code: 50}), context.DeadlineExceeded},
		{"a server that is away", m.readError(early, errors.New("server selection error")), rheo.ErrUnavailable},
	} {
		for _, kind := range []error{tt.want, rheo.ErrUnavailable, rheo.ErrAmbiguous} {
			if errors.Is(tt.got, kind) != errors.Is(tt.want, kind) {
				t.Errorf("%s: %v, want %v", tt.name, tt.got, tt.want)
			}
		}
	}
}

// TestDisconnectedClient checks the error after you have disconnected your client.
func TestDisconnectedClient(t *testing.T) {
	t.Parallel()
	m := newUnreachable(t)
	if err := m.database.Client().Disconnect(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Streams(t.Context()); !errors.Is(err, rheo.ErrClosed) {
		t.Errorf("the error is %v", err)
	}
}

func TestOnlyDuplicates(t *testing.T) {
	t.Parallel()
	bulk := func(codes ...int) error {
		var e mongo.BulkWriteException
		for _, c := range codes {
			e.WriteErrors = append(e.WriteErrors, mongo.BulkWriteError{WriteError: mongo.WriteError{Code: c}})
		}
		return e
	}
	for _, tt := range []struct {
		err  error
		want bool
	}{
		{bulk(11000), true},
		{bulk(11000, 11000), true},
		{bulk(11000, 112), false},
		{bulk(), false},
		{mongo.BulkWriteException{WriteConcernError: &mongo.WriteConcernError{}, WriteErrors: []mongo.BulkWriteError{{WriteError: mongo.WriteError{Code: 11000}}}}, false},
		{mongo.WriteException{WriteErrors: mongo.WriteErrors{{Code: 11000}}}, true},
		{mongo.CommandError{Code: 11000}, true},
		{errors.New("another"), false},
	} {
		if got := onlyDuplicates(tt.err); got != tt.want {
			t.Errorf("%v: %t", tt.err, got)
		}
	}
}

// TestTransactionConflict checks that the driver finds the label that makes it repeat your transaction.
func TestTransactionConflict(t *testing.T) {
	t.Parallel()
	tx := &txStore{mongo: newUnreachable(t)}
	err := fmt.Errorf("rheo: append to stream: %w", tx.convertError(t.Context(), mongo.CommandError{Code: 11000}))
	var labeled mongo.LabeledError
	if !errors.As(err, &labeled) || !labeled.HasErrorLabel("TransientTransactionError") {
		t.Errorf("%v has no label", err)
	}
}

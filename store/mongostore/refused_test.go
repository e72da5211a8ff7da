package mongostore_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

// runConsumer runs a consumer until it returns an error by itself.
func (s *process) runConsumer(t *testing.T) error {
	t.Helper()
	handler := func(context.Context, *rheo.Delivery) error { return nil }
	return rheo.NewConsumer(s.client.Stream("s").Group("g"), handler, nil).Run(t.Context())
}

// TestWrongPassword checks that a consumer does not wait if its first connection is refused. Of several calls at the same time, only some try
// to log in, but all must return the reason.
func TestWrongPassword(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.database = connect(t, s.proxy, func(o *options.ClientOptions) {
		o.SetAuth(options.Credential{Username: "nobody", Password: "wrong"})
	}).Database(s.database.Name())
	s.open(t)
	expectError(t, s.runConsumer(t), rheo.ErrRefused, "password")
	expectRefusedLogin(t, func() error { return s.Ping(t.Context()) })
	var calls sync.WaitGroup
	for range 20 {
		calls.Go(func() {
			expectRefusedLogin(t, func() error {
				_, _, err := s.tryAppend(t.Context(), "s", eventsFor(0, "a")...)
				return err
			})
		})
	}
	calls.Wait()
}

// expectRefusedLogin repeats a call for which the driver has lost the reason. After a failed login, the driver closes
// the connection of its own monitor, and sometimes gives that as the reason for clearing its pool. The store then has
// no proof of a wrong password, and must report a temporary error.
func expectRefusedLogin(t *testing.T, call func() error) {
	t.Helper()
	var err error
	await.Poll(time.Minute, func() bool {
		err = call()
		hasLostReason := errors.Is(err, rheo.ErrUnavailable) && strings.Contains(err.Error(), "use of closed network connection")
		return !hasLostReason
	})
	expectError(t, err, rheo.ErrRefused, "password")
}

// TestMissingPermission checks that a consumer does not wait if its user lacks a permission from the start.
func TestMissingPermission(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.proxy.editReplies(func(body bson.D) bson.D {
		if slices.ContainsFunc(body, func(e bson.E) bool { return e.Key == "maxWireVersion" }) {
			return body
		}
		return bson.D{{Key: "ok", Value: 0.0}, {Key: "code", Value: int32(13)}, {Key: "errmsg", Value: "not authorized on rheo_test"}}
	})
	expectError(t, s.runConsumer(t), rheo.ErrRefused, "role readWrite")
}

// TestWrongDatabase checks that a consumer ends if there is nothing in its database. MongoDB creates a database with its first
// document.
func TestWrongDatabase(t *testing.T) {
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.database = s.database.Client().Database("rheo_test_missing")
	s.open(t)
	expectError(t, s.runConsumer(t), rheo.ErrNotFound, "EnsureStream")
	expectError(t, s.Ping(t.Context()), rheo.ErrRefused, "EnsureSchema")
}

// TestServerAway stops the server while many calls run. Each of them must say that the server is unavailable, or that the outcome is
// unknown, because a consumer ends at every other error.
func TestServerAway(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s := newProcess(t, mongostore.Options{})
	s.create(t, "s", 1, "g")
	s.proxy = newProxy(t) // the first client needs its proxy to disconnect
	s.database = connect(t, s.proxy, func(o *options.ClientOptions) {
		o.SetServerSelectionTimeout(50 * time.Millisecond)
	}).Database(s.database.Name())
	s.open(t)
	for try := 1; ; try++ { // on a busy machine, the first connection can take longer than the timeout
		_, err := s.tryFetch(t.Context(), "s", 1)
		if !errors.Is(err, rheo.ErrUnavailable) || try == 1000 {
			noError(t, err)
			break
		}
	}
	const callers, failures = 20, 5
	var started, wg sync.WaitGroup
	started.Add(callers)
	for range callers {
		wg.Go(func() {
			_, err := s.tryFetch(t.Context(), "s", 1)
			started.Done()
			for failed := 0; failed < failures; {
				if err != nil {
					failed++
				}
				if err != nil && !errors.Is(err, rheo.ErrUnavailable) && !errors.Is(err, rheo.ErrAmbiguous) {
					t.Errorf("the error is %v", err)
					return
				}
				_, err = s.tryFetch(t.Context(), "s", 1)
			}
		})
	}
	started.Wait()
	s.proxy.setFate(func(string) fate { return loseRequest })
	_ = s.proxy.listener.Close()
	s.proxy.closeConnections()
	wg.Wait()
}

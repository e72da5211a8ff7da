package mongostore_test

import (
	"bytes"
	"context"
	"io"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/event"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/mongostore"
)

// brokenByPing is a connection that fails at a ping, which makes the driver clear its pool.
type brokenByPing struct{ net.Conn }

func (c brokenByPing) Write(request []byte) (int, error) {
	if bytes.Contains(request, []byte("ping\x00")) {
		return 0, io.ErrClosedPipe
	}
	return c.Conn.Write(request)
}

func dialBrokenByPing(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return brokenByPing{conn}, nil
}

// Another command loses its connection just after the read of a partition's end has selected the server.
func TestFetchSurvivesClearedPool(t *testing.T) {
	t.Parallel()
	p := newProcessWithEvents(t)
	var client *mongo.Client
	var isCleared atomic.Bool
	refused := make(chan struct{})
	noteRefused := sync.OnceFunc(func() { close(refused) })
	defer noteRefused()
	pool := &event.PoolMonitor{Event: func(e *event.PoolEvent) {
		switch e.Type {
		case event.ConnectionCheckOutStarted:
			readsEnd := bytes.Contains(debug.Stack(), []byte("readAllLasts"))
			if readsEnd && isCleared.CompareAndSwap(false, true) {
				_ = client.Ping(t.Context(), nil)
			}
		case event.ConnectionCheckOutFailed:
			noteRefused()
		}
	}}
	server := &event.ServerMonitor{ServerHeartbeatStarted: func(*event.ServerHeartbeatStartedEvent) {
		if isCleared.Load() { // a heartbeat would reopen the pool too early
			<-refused
		}
	}}
	client = connectTo(t, testservers.Mongo(t), func(o *options.ClientOptions) {
		o.SetDialer(dialer(dialBrokenByPing)).SetServerMonitoringMode(options.ServerMonitoringModePoll)
		o.SetPoolMonitor(pool).SetServerMonitor(server)
	})
	s := mongostore.New(client.Database(p.database.Name()), &p.options)
	t.Cleanup(func() { _ = s.Close() })

	deliveries, _, err := s.Fetch(t.Context(), store.FetchRequest{
		Stream: "s", Group: "g", Consumer: "c", Max: 10, LeaseDuration: time.Minute,
		Where: []store.Predicate{{Field: "id", Op: "=", Values: []any{"b"}}},
	})
	noError(t, err)
	if !isCleared.Load() || len(deliveries) != 1 {
		t.Errorf("got %d events, want 1; the pool was cleared: %t", len(deliveries), isCleared.Load())
	}
}

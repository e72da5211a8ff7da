package redisstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store"
	"github.com/rheo-go/rheo/store/redisstore"
)

// TestRefusedConnection makes calls that send a pipeline, while Redis refuses each new connection. None may report a change.
func TestRefusedConnection(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	admin := openSubject(t, newClient(t, server.URL()), redisstore.Options{})
	admin.do(t, "acl", "setuser", "app", "on", ">old", "~*", "+@all")
	client := redis.NewClient(&redis.Options{Addr: server.Address(), Username: "app", Password: "old", ConnMaxLifetime: time.Nanosecond})
	s := openSubject(t, closeLater(t, client), redisstore.Options{Prefix: admin.prefix})
	s.createStream(t, "orders", 2, "g")
	first, second := []store.Range{{From: 1, To: 1}}, rheo.Event{ID: "b", Partition: 1}
	s.appendDirectly(t, rheo.Event{ID: "a"}, second)
	held := s.fetchEvents(t, "g", 2)
	admin.do(t, "acl", "setuser", "app", "resetpass", ">new")

	ctx := context.WithoutCancel(t.Context())
	checkErrors(t, map[string]func() error{
		"renew":  func() error { return joinErrors(s.Renew(ctx, renewRequest(time.Hour, held...))) },
		"settle": func() error { return joinErrors(s.Settle(ctx, settleRequest(acknowledge, held...))) },
		"pause":  func() error { return s.orders.Group("g").Pause(ctx, "the bank is down", time.Time{}) },
		"seek":   func() error { return s.Seek(ctx, "orders", "g", []int64{0, 0}) },
		"replay": func() error {
			_, err := s.Repair(ctx, store.RepairRequest{Stream: "orders", Group: "g", Action: store.Replay, Ranges: map[int][]store.Range{0: first, 1: first}})
			return err
		},
		"append": func() error {
			_, err := s.orders.Append(ctx, newEvents(20)...)
			return err
		},
	}, rheo.ErrRefused, "password")
}

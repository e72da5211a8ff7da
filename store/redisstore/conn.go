package redisstore

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// go-redis keeps pooled connections that are dead, or that lead to a master which a failover has made a replica. Each would
// cost one call an error. So the first such error, of a call or of the listener (watch.go), starts a cleanup:
//
//	no reply    renewConnections   sends a PING on each idle connection
//	READONLY    leaveReplica       sends a write that changes nothing on each
//
// go-redis closes the connections on which that fails. Both run in the background, on goroutines that Close waits for. The client
// belongs to the user, so they must never close it or change its options.

// renewConnections looks after the connections of your client when a call has got no reply. It returns at once.
//
// If the network has failed silently, all idle connections are dead, and each would cost one call its time. So
// renewConnections sends a PING on all of them at the same time, and go-redis closes those without a reply. Other calls get new
// connections meanwhile. A cluster client also asks which server has which partitions. It does so by itself only before it
// repeats a command, and it must not repeat ours.
func (rs *redisStore) renewConnections() {
	ctx := rs.life.Context()
	if ctx.Err() != nil || !rs.renewing.CompareAndSwap(false, true) {
		return
	}
	rs.life.Go(func() {
		defer rs.renewing.Store(false)
		switch client := rs.client.(type) {
		case *redis.Client:
			_ = pingIdleConnections(ctx, client)
		case *redis.ClusterClient:
			client.ReloadState(ctx)
			_ = client.ForEachMaster(ctx, pingIdleConnections) // it returns no error of the PINGs
		}
	})
}

// leaveReplica closes the connections that lead to a former master, and restarts the listener. It returns at once.
func (rs *redisStore) leaveReplica() {
	if !rs.resets.Allow() {
		return
	}
	rs.listener.metReplica.Store(true)
	rs.listener.restart()
	switch client := rs.client.(type) {
	case *redis.Client:
		rs.closeReplicaConnections(client, 1)
	case *redis.ClusterClient:
		client.ReloadState(rs.life.Context())
	}
}

// closeReplicaConnections closes the idle connections that lead to a replica. It can try several times, a second apart, because a read may
// be using one at the moment.
func (rs *redisStore) closeReplicaConnections(client *redis.Client, tries int) {
	ctx := rs.life.Context()
	rs.life.Go(func() {
		delay := time.Duration(0)
		for range tries {
			select {
			case <-time.After(delay):
				sendOnIdleConnections(ctx, client, "hdel", rs.streamsKey(), "") // no stream has this name
				delay = time.Second
			case <-ctx.Done():
				return
			}
		}
	})
}

func pingIdleConnections(ctx context.Context, client *redis.Client) error {
	sendOnIdleConnections(ctx, client, "ping")
	return nil
}

// sendOnIdleConnections sends a command on each idle connection.
// It keeps each until all have answered. Otherwise it may get one from the pool twice, and miss another.
func sendOnIdleConnections(ctx context.Context, client *redis.Client, args ...any) {
	const timeout = time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	impatient := client.WithTimeout(timeout) // it shares the connections
	var conns []*redis.Conn
	var running sync.WaitGroup
	for range client.PoolStats().IdleConns {
		conn := impatient.Conn()
		conns = append(conns, conn)
		running.Go(func() { _ = conn.Process(ctx, command{redis.NewCmd(ctx, args...)}) })
	}
	running.Wait()
	for _, conn := range conns {
		_ = conn.Close() // it goes back to the pool, unless it has failed
	}
}

package redisstore

import (
	"context"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// go-redis keeps connections in its pool even if they are dead, or lead to a master that a failover has demoted. Each
// such connection would fail one call. The first such error, whether from a call or from the listener in watch.go,
// therefore triggers a cleanup:
//
//	no reply    renewConnections   sends a PING on every idle connection
//	READONLY    leaveReplica       sends a no-op write on every idle connection
//
// go-redis closes the connections on which that command fails. Both cleanups run on background goroutines that Close
// waits for. The client belongs to the user, so they must never close it or change its options.

// renewConnections starts weeding out the client's dead connections, after a call got no reply.
//
// If the network has failed silently, every idle connection is dead and would cost one call a timeout. renewConnections
// pings them all concurrently, so that go-redis closes those that don't reply, and other calls get new connections in
// the meantime. It also makes a cluster client reload its slot map. go-redis only does that by itself before retrying a
// command, and our scripts are never retried.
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
			_ = client.ForEachMaster(ctx, pingIdleConnections)
		}
	})
}

// leaveReplica restarts the listener, and starts moving the client off a master that was demoted. It doesn't block.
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

// closeReplicaConnections closes, in the background, the idle connections that lead to a replica. It can make several
// passes a second apart, because a connection may be busy with a read during any one pass.
func (rs *redisStore) closeReplicaConnections(client *redis.Client, tries int) {
	ctx := rs.life.Context()
	rs.life.Go(func() {
		delay := time.Duration(0)
		for range tries {
			select {
			case <-time.After(delay):
				sendOnIdleConnections(ctx, client, "hdel", rs.streamsKey(), "") // a no-op: no stream has an empty name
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

// sendOnIdleConnections sends a command on every idle connection. It holds on to each connection until all have
// replied, because the pool could otherwise hand out one connection twice and another not at all.
func sendOnIdleConnections(ctx context.Context, client *redis.Client, args ...any) {
	const timeout = time.Second
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	impatient := client.WithTimeout(timeout) // shares the client's pool
	var conns []*redis.Conn
	var running sync.WaitGroup
	for range client.PoolStats().IdleConns {
		conn := impatient.Conn()
		conns = append(conns, conn)
		running.Go(func() { _ = conn.Process(ctx, command{redis.NewCmd(ctx, args...)}) })
	}
	running.Wait()
	for _, conn := range conns {
		_ = conn.Close() // returns the connection to the pool, unless it failed
	}
}

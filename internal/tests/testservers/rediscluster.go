package testservers

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rheo-go/rheo/internal/tests/tier"
)

// RedisNodes is a Redis Cluster.
type RedisNodes struct {
	// Masters are the servers that started as masters, each with a third of the slots.
	Masters []*RedisServer
	// Replicas replicate the first master, and can replace it.
	Replicas []*RedisServer

	given []string // addresses from RHEO_TEST_REDIS_CLUSTER_URL
}

var sharedNodes sharedServer[*RedisNodes]

// RedisCluster returns this process's shared cluster of three masters, which starts on first use. To use an existing
// cluster, set RHEO_TEST_REDIS_CLUSTER_URL to a comma-separated list of some of its host:port addresses.
func RedisCluster(tb testing.TB) *RedisNodes {
	tb.Helper()
	tier.Ordinary(tb)
	if given := os.Getenv("RHEO_TEST_REDIS_CLUSTER_URL"); given != "" {
		given = strings.TrimPrefix(given, "redis+cluster://")
		return &RedisNodes{given: strings.Split(given, ",")}
	}
	nodes, err := sharedNodes.startOnce(func() (*RedisNodes, error) { return newRedisCluster(tb.Context(), 0) })
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start Redis Cluster: %w", err))
	}
	return nodes
}

// OwnRedisCluster starts a cluster for one test, with the given number of replicas of its first master.
func OwnRedisCluster(tb testing.TB, replicas int, settings ...string) *RedisNodes {
	tb.Helper()
	tier.Ordinary(tb)
	c, err := newRedisCluster(tb.Context(), replicas, settings...)
	if err != nil {
		skipOrFail(tb, fmt.Errorf("cannot start Redis Cluster: %w", err))
	}
	tb.Cleanup(func() {
		for _, r := range append(c.Masters, c.Replicas...) {
			r.Kill(tb)
		}
	})
	return c
}

// Addresses returns the host:port addresses for connecting to the cluster.
func (c *RedisNodes) Addresses() []string {
	if c.given != nil {
		return c.given
	}
	addresses := make([]string, len(c.Masters))
	for i, r := range c.Masters {
		addresses[i] = r.Address()
	}
	return addresses
}

const clusterMasters = 3

func newRedisCluster(ctx context.Context, replicas int, settings ...string) (*RedisNodes, error) {
	c := new(RedisNodes)
	for i := range clusterMasters + replicas {
		bus, err := ReservePort()
		if err != nil {
			return nil, err
		}
		r, err := newRedis(ctx, append([]string{
			// The node timeout is generous because a busy machine can stall a server for seconds.
			"cluster-enabled", "yes", "cluster-port", strconv.Itoa(bus), "cluster-node-timeout", "5000",
			"cluster-config-file", "nodes.conf", "cluster-require-full-coverage", "no",
			"repl-diskless-sync", "yes", "repl-diskless-sync-delay", "0",
		}, settings...)...)
		if err != nil {
			return nil, err
		}
		if i < clusterMasters {
			c.Masters = append(c.Masters, r)
		} else {
			c.Replicas = append(c.Replicas, r)
		}
	}
	if err := c.formCluster(ctx); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *RedisNodes) formCluster(ctx context.Context) error {
	const slots = 16384
	first := c.Masters[0]
	for i, r := range c.Masters {
		from := i * slots / clusterMasters
		to := (i+1)*slots/clusterMasters - 1
		if err := errors.Join(
			r.runExpectingOK(ctx, "CLUSTER", "SET-CONFIG-EPOCH", strconv.Itoa(i+1)),
			r.runExpectingOK(ctx, "CLUSTER", "ADDSLOTSRANGE", strconv.Itoa(from), strconv.Itoa(to)),
		); err != nil {
			return err
		}
	}
	for _, r := range append(c.Masters[1:], c.Replicas...) {
		if err := c.addNode(ctx, r); err != nil {
			return err
		}
	}
	id, err := first.Run(ctx, "CLUSTER", "MYID")
	if err != nil {
		return err
	}
	const patience = 30 * time.Second
	for _, r := range c.Replicas {
		if err := pollUntil(ctx, patience, func() error { return r.runExpectingOK(ctx, "CLUSTER", "REPLICATE", id) }); err != nil {
			return err
		}
	}
	return pollUntil(ctx, patience, func() error { return c.checkComplete(ctx) })
}

func (c *RedisNodes) addNode(ctx context.Context, r *RedisServer) error {
	first := c.Masters[0]
	bus := first.settings[3]
	host, port, err := net.SplitHostPort(first.Address())
	if err != nil {
		return err
	}
	return r.runExpectingOK(ctx, "CLUSTER", "MEET", host, port, bus)
}

// checkComplete returns nil if every server knows all others, and the replicas are in sync.
func (c *RedisNodes) checkComplete(ctx context.Context) error {
	for _, r := range append(append([]*RedisServer(nil), c.Masters...), c.Replicas...) {
		info, err := r.Run(ctx, "CLUSTER", "INFO")
		if err != nil {
			return err
		}
		known := fmt.Sprintf("cluster_known_nodes:%d", len(c.Masters)+len(c.Replicas))
		if !strings.Contains(info, "cluster_state:ok") || !strings.Contains(info, "cluster_slots_ok:16384") || !strings.Contains(info, known) {
			return errors.New(info)
		}
	}
	for _, r := range c.Replicas {
		info, err := r.Run(ctx, "INFO", "replication")
		if err != nil || !strings.Contains(info, "master_link_status:up") {
			return errors.Join(err, errors.New("a replica is not in step yet"))
		}
	}
	return nil
}

// Run sends a command with redis-cli, and returns the reply.
func (r *RedisServer) Run(ctx context.Context, command ...string) (string, error) {
	args := []string{"-u", r.URL(), "--raw"}
	out, err := exec.CommandContext(ctx, "redis-cli", append(args, command...)...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (r *RedisServer) runExpectingOK(ctx context.Context, command ...string) error {
	out, err := r.Run(ctx, command...)
	if err == nil && out != "OK" {
		err = fmt.Errorf("%s: %s", strings.Join(command, " "), out)
	}
	return err
}

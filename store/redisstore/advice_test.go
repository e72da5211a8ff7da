package redisstore_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/redisstore"
)

func TestAdvise(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, server.URL()), redisstore.Options{})
	checkAdvice := func(with string, want ...string) {
		t.Helper()
		advice, err := s.Advise(t.Context())
		if err != nil || len(advice) != len(want) {
			t.Fatalf("with %s: %q, %v", with, advice, err)
		}
		for i := range want {
			if !strings.Contains(advice[i], want[i]) {
				t.Errorf("with %s: %q, want the text %q", with, advice[i], want[i])
			}
		}
	}
	checkAdvice("good settings")
	s.do(t, "config", "set", "appendfsync", "no")
	checkAdvice("appendfsync no", "appendfsync is no")
	s.do(t, "config", "set", "appendfsync", "always")
	s.do(t, "config", "set", "maxmemory-policy", "allkeys-lru")
	checkAdvice("eviction", "maxmemory-policy is allkeys-lru")
	s.do(t, "config", "set", "appendonly", "no")
	checkAdvice("appendonly no", "maxmemory-policy", "nothing is written to disk")
	s.do(t, "config", "set", "save", "60 1")
	s.do(t, "config", "set", "maxmemory-policy", "noeviction")
	checkAdvice("snapshots", "only snapshots")
	s.do(t, "config", "set", "save", "")
	s.do(t, "config", "set", "appendonly", "yes")
	s.do(t, "replicaof", "127.0.0.1", "1")
	checkAdvice("a replica", "replica")
	s.do(t, "replicaof", "no", "one")
}

func TestAdviseOnACluster(t *testing.T) {
	t.Parallel()
	s := openSubject(t, newClusterClient(t, testservers.RedisCluster(t)), redisstore.Options{})
	if advice, err := s.Advise(t.Context()); err != nil || len(advice) > 0 {
		t.Errorf("%q, %v", advice, err)
	}
}

func TestEvictionIsRefusedAtFirst(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t, "maxmemory", "100mb", "maxmemory-policy", "volatile-lru")
	var log strings.Builder
	start := func() error {
		s := redisstore.New(newClient(t, server.URL()), &redisstore.Options{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		return errors.Join(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{}), s.Close())
	}
	if err := start(); !errors.Is(err, rheo.ErrRefused) || !strings.Contains(err.Error(), "set noeviction") {
		t.Errorf("a new installation: %v", err)
	}
	for warnings, limit := range []string{"0", "100mb"} { // without a limit nothing is evicted, and then the stream exists
		_, err := server.Run(t.Context(), "config", "set", "maxmemory", limit)
		if err := errors.Join(err, start()); err != nil || strings.Count(log.String(), "volatile-lru") != warnings {
			t.Errorf("with maxmemory %s: %v, want %d warnings:\n%s", limit, err, warnings, &log)
		}
	}
	log.Reset()
	_, err := server.Run(t.Context(), "config", "set", "maxmemory-policy", "noeviction")
	if err := errors.Join(err, start()); err != nil || log.Len() > 0 {
		t.Errorf("after following the advice: %v\n%s", err, &log)
	}
}

// startStore does what a program does at startup, and returns its log.
func startStore(t *testing.T, client redis.UniversalClient, o redisstore.Options) (string, error) {
	t.Helper()
	var log strings.Builder
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	s := redisstore.New(client, &o)
	err := errors.Join(s.EnsureStream(t.Context(), "s", rheo.StreamConfig{}), s.Close())
	return log.String(), err
}

func TestServerWithoutPersistenceIsRefusedAtFirst(t *testing.T) {
	t.Parallel()
	client := newClient(t, testservers.OwnRedis(t, "appendonly", "no", "save", "3600 1").URL())
	var err error
	for range 2 { // the first refusal must not leave a store behind
		_, err = startStore(t, client, redisstore.Options{})
		if !errors.Is(err, rheo.ErrRefused) || !strings.Contains(err.Error(), "AllowDataLoss") || client.DBSize(t.Context()).Val() != 0 {
			t.Fatalf("a new installation: %v", err)
		}
	}
	if log, err := startStore(t, client, redisstore.Options{Prefix: "old", AllowDataLoss: true}); err != nil || log != "" {
		t.Errorf("with AllowDataLoss: %v\n%s", err, log)
	}
	if log, err := startStore(t, client, redisstore.Options{Prefix: "old"}); err != nil || strings.Count(log, "WARN") != 1 {
		t.Errorf("an installation with streams: %v\n%s", err, log)
	}
	if !strings.Contains(err.Error(), "run CONFIG SET appendonly yes") {
		t.Errorf("no remedy: %v", err)
	}
	if err := client.ConfigSet(t.Context(), "appendonly", "yes").Err(); err != nil {
		t.Fatal(err)
	}
	if log, err := startStore(t, client, redisstore.Options{}); err != nil || log != "" {
		t.Errorf("after following the advice: %v\n%s", err, log)
	}
}

func TestCacheIsAcceptedOnRequest(t *testing.T) {
	t.Parallel()
	client := newClient(t, testservers.OwnRedis(t, "appendonly", "no", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lru").URL())
	_, err := startStore(t, client, redisstore.Options{})
	if err == nil || !strings.Contains(err.Error(), "noeviction") || !strings.Contains(err.Error(), "appendonly") {
		t.Errorf("the refusal doesn't name both settings: %v", err)
	}
	if log, err := startStore(t, client, redisstore.Options{AllowDataLoss: true}); err != nil || log != "" {
		t.Errorf("%v\n%s", err, log)
	}
}

func TestReplicaStandsInForPersistence(t *testing.T) {
	t.Parallel()
	master := testservers.OwnRedis(t, "appendonly", "no", "repl-diskless-sync-delay", "0")
	host, port, _ := strings.Cut(master.Address(), ":")
	replica := testservers.OwnRedis(t, "appendonly", "no", "replicaof", host+" "+port)
	client := newClient(t, master.URL())
	await.Until(t, "the replica has connected", func() bool {
		return strings.Contains(client.Info(t.Context()).Val(), "connected_slaves:1")
	})
	if log, err := startStore(t, client, redisstore.Options{}); err != nil || log != "" {
		t.Errorf("%v\n%s", err, log)
	}
	_, err := startStore(t, newClient(t, replica.URL()), redisstore.Options{Prefix: "new"})
	if !errors.Is(err, rheo.ErrUnavailable) || !strings.Contains(err.Error(), "connect to the master") {
		t.Errorf("on the replica, which has no replica of its own: %v", err)
	}
}

func TestEachMasterNeedsPersistence(t *testing.T) {
	t.Parallel()
	nodes := testservers.OwnRedisCluster(t, 1, "appendonly", "no") // the first master has a replica
	client := newClusterClient(t, nodes)
	for _, fixed := range []int{1, 2} {
		_, err := startStore(t, client, redisstore.Options{})
		if !errors.Is(err, rheo.ErrRefused) {
			t.Fatal(err)
		}
		for i, master := range nodes.Masters {
			if isNamed := strings.Contains(err.Error(), master.Address()); isNamed != (i >= fixed) {
				t.Errorf("master %d is named: %v, in %v", i, isNamed, err)
			}
		}
		if _, err := nodes.Masters[fixed].Run(t.Context(), "config", "set", "appendonly", "yes"); err != nil {
			t.Fatal(err)
		}
	}
	if log, err := startStore(t, client, redisstore.Options{}); err != nil || log != "" {
		t.Errorf("%v\n%s", err, log)
	}
}

// withoutInfoField is a hook that removes a field from INFO, as managed servers and proxies do.
type withoutInfoField string

func (withoutInfoField) DialHook(next redis.DialHook) redis.DialHook { return next }

func (withoutInfoField) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (field withoutInfoField) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, c redis.Cmder) error {
		err := next(ctx, c)
		if info, ok := c.(*redis.StringCmd); ok && c.Name() == "info" {
			info.SetVal(strings.ReplaceAll(info.Val(), string(field)+":", "other:"))
		}
		return err
	}
}

func TestRefusalNeedsProof(t *testing.T) {
	t.Parallel()
	server := testservers.OwnRedis(t, "appendonly", "no")
	if _, err := server.Run(t.Context(), "acl", "setuser", "blind", "on", ">secret", "~*", "+@all", "-info"); err != nil {
		t.Fatal(err)
	}
	clients := map[string]*redis.Client{
		"an ACL without INFO":   newClient(t, "redis://blind:secret@"+server.Address()),
		"a server without INFO": newClient(t, testservers.OwnRedis(t, "appendonly", "no", "rename-command INFO", "HIDDEN").URL()),
	}
	for _, field := range []withoutInfoField{"aof_enabled", "connected_slaves"} {
		client := newClient(t, server.URL())
		client.AddHook(field)
		clients["INFO without "+string(field)] = client
	}
	for name, client := range clients {
		if log, err := startStore(t, client, redisstore.Options{Prefix: newPrefix()}); err != nil || log != "" {
			t.Errorf("%s: %v\n%s", name, err, log)
		}
	}
}

func TestAdviseOnReplicas(t *testing.T) {
	t.Parallel()
	master := testservers.OwnRedis(t)
	s := openSubject(t, newClient(t, master.URL()), redisstore.Options{})
	host, port, _ := strings.Cut(master.Address(), ":")
	if _, err := testservers.OwnRedis(t).Run(t.Context(), "replicaof", host, port); err != nil {
		t.Fatal(err)
	}
	await.Until(t, "the advice names the setting", func() bool {
		advice, _ := s.Advise(t.Context())
		return len(advice) == 1 && strings.Contains(advice[0], "min-replicas-to-write")
	})
	s.do(t, "config", "set", "min-replicas-to-write", "1")
	if advice, err := s.Advise(t.Context()); err != nil || len(advice) > 0 {
		t.Errorf("%q, %v", advice, err)
	}
}

package redisstore_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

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

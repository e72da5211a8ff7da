package redisstore

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
)

// A Redis server that is configured as a cache loses events silently, so this file reads the server's settings and
// warns about the dangerous ones. For example:
//
//	maxmemory-policy is allkeys-lru: Redis may delete events or their IDs when memory runs short; set noeviction
//
// Managed servers often refuse CONFIG GET, so a new check must either work without it or say that it couldn't check.

// Advise checks the settings of the server, or of every master in a cluster, and returns a message for each one
// that could cause events to be lost. Call it at startup and log the messages, if there are any.
//
// It needs permission to run INFO, and can check more settings if it may also run CONFIG GET.
func (s *Store) Advise(ctx context.Context) ([]string, error) { return s.own.askMasters(ctx, adviseOn) }

// askMasters collects the messages that ask returns for the server, or for each master of a cluster. In a cluster,
// prefix names the master.
func (rs *redisStore) askMasters(
	ctx context.Context, ask func(ctx context.Context, c *redis.Client, prefix string) ([]string, error),
) ([]string, error) {
	if err := rs.beginCall(ctx); err != nil {
		return nil, err
	}
	return runReads(ctx, rs, func() ([]string, error) {
		cluster, ok := rs.client.(*redis.ClusterClient)
		if !ok {
			return ask(ctx, rs.client.(*redis.Client), "")
		}
		var mu sync.Mutex
		var all []string
		err := cluster.ForEachMaster(ctx, func(ctx context.Context, c *redis.Client) error {
			advice, err := ask(ctx, c, c.Options().Addr+": ")
			mu.Lock()
			defer mu.Unlock()
			all = append(all, advice...)
			return err
		})
		return all, err
	})
}

func adviseOn(ctx context.Context, c *redis.Client, prefix string) (advice []string, err error) {
	text, err := c.Info(ctx).Result()
	if err != nil {
		return nil, err
	}
	info := parseInfo(text)
	if info["role"] != "master" {
		advice = append(advice, prefix+"this server is a replica, so Rheo cannot append events")
	}
	if eviction := adviseOnEviction(info); eviction != "" {
		advice = append(advice, prefix+eviction)
	}
	_, requiresReplicas := info["min_slaves_good_slaves"] // present only if min-replicas-to-write is set
	hasReplicas := info["role"] == "master" && info["connected_slaves"] != "0"
	if hasReplicas && !requiresReplicas {
		advice = append(advice, prefix+"min-replicas-to-write is 0: a master that has lost its replicas confirms events that a failover loses; set 1")
	}
	persistence, err := adviseOnPersistence(ctx, c, info["aof_enabled"] == "1")
	if persistence != "" {
		advice = append(advice, prefix+persistence)
	}
	return advice, err
}

func adviseOnEviction(info map[string]string) string {
	if policy := info["maxmemory_policy"]; policy != "noeviction" && policy != "" {
		return "maxmemory-policy is " + policy + ": Redis may delete events or their IDs when memory runs short; set noeviction"
	}
	return ""
}

// findBadSettings reports the servers whose INFO proves that they would lose events. A server that refuses INFO
// isn't among them.
func (rs *redisStore) findBadSettings(ctx context.Context) (found []storeparts.BadSetting, err error) {
	if rs.options.AllowDataLoss {
		return nil, nil
	}
	texts, err := rs.askMasters(ctx, func(ctx context.Context, c *redis.Client, prefix string) (texts []string, err error) {
		text, err := c.Info(ctx).Result()
		for _, loss := range listLosses(parseInfo(text)) {
			texts = append(texts, prefix+loss)
		}
		return texts, err
	})
	if err != nil && !errors.Is(err, rheo.ErrRefused) {
		return nil, err
	}
	if len(texts) == 0 {
		return nil, nil
	}
	slices.Sort(texts) // a cluster's masters reply in any order
	texts[len(texts)-1] += storeparts.DataLossHint
	for _, text := range texts {
		found = append(found, storeparts.BadSetting{Text: text})
	}
	return found, nil
}

// listLosses returns the ways in which a server would lose events. Managed servers and proxies leave fields out of
// INFO, so a missing field proves nothing.
func listLosses(info map[string]string) (losses []string) {
	eviction := adviseOnEviction(info)
	if eviction != "" && info["maxmemory"] != "0" {
		losses = append(losses, eviction)
	}
	// The remedy needs both steps. Redis forgets CONFIG SET when it restarts, and if only the configuration changes,
	// it restarts from an empty append-only file instead of its snapshot.
	if info["aof_enabled"] == "0" && info["connected_slaves"] == "0" && info["role"] == "master" {
		losses = append(losses, "Redis has neither an append-only file nor a replica: a crash loses confirmed events; "+
			"run CONFIG SET appendonly yes, and add appendonly yes to the server's configuration")
	}
	return losses
}

func (rs *redisStore) hasStreams(ctx context.Context) (bool, error) {
	n, err := runReads(ctx, rs, func() (int64, error) { return rs.client.Exists(ctx, rs.streamsKey()).Result() })
	return n > 0, err
}

func adviseOnPersistence(ctx context.Context, c *redis.Client, appendOnly bool) (string, error) {
	settings, err := c.ConfigGet(ctx, "appendfsync").Result()
	snapshots, errSave := c.ConfigGet(ctx, "save").Result()
	if err = errors.Join(err, errSave); err != nil {
		switch {
		case errorCode(err) == "": // a network error rather than a refusal by the server
			return "", err
		case !appendOnly:
			return "the append-only file is off: a crash loses events; set appendonly yes", nil
		}
		return "CONFIG GET is not permitted, so check yourself that appendfsync is always or everysec", nil
	}
	switch {
	case !appendOnly && snapshots["save"] == "":
		return "nothing is written to disk: a restart loses all events; set appendonly yes", nil
	case !appendOnly:
		return "only snapshots are written to disk: a crash loses the events since the last one; set appendonly yes", nil
	case settings["appendfsync"] == "no":
		return "appendfsync is no: a crash of the machine loses the latest events; set everysec or always", nil
	}
	return "", nil
}

// parseInfo parses the "name:value" lines of an INFO reply.
func parseInfo(text string) map[string]string {
	info := make(map[string]string)
	for line := range strings.Lines(text) {
		if name, value, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			info[name] = value
		}
	}
	return info
}

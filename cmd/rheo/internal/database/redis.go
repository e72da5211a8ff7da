package database

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	driver "github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/redisstore"
)

type redis struct {
	client  driver.UniversalClient
	options redisstore.Options
}

// Redis returns the database of a redisstore. Closing it closes the client.
func Redis(client driver.UniversalClient, options *redisstore.Options, wrap WrapConn) Database {
	if cluster, ok := client.(*driver.ClusterClient); ok {
		cluster.OnNewNode(func(node *driver.Client) { node.AddHook(redisHook{wrap}) })
	} else {
		client.AddHook(redisHook{wrap})
	}
	return &redis{client, *options}
}

// redisHook wraps a client's connections, without affecting its commands.
type redisHook struct{ wrap WrapConn }

func (h redisHook) DialHook(next driver.DialHook) driver.DialHook { return h.wrap.wrapDialer(next) }

func (redisHook) ProcessHook(next driver.ProcessHook) driver.ProcessHook { return next }

func (redisHook) ProcessPipelineHook(next driver.ProcessPipelineHook) driver.ProcessPipelineHook {
	return next
}

func (r *redis) Close(context.Context) error { return r.client.Close() }

func (r *redis) Checks() []Check {
	return []Check{
		storeCheck(r.checkServer),
		clockCheck(func(ctx context.Context) (time.Time, error) { return r.client.Time(ctx).Result() }),
		durabilityCheck(skipWithoutPermission(r.checkDurability)),
		{Name: "memory", Promise: "there is memory for more events", Examine: skipWithoutPermission(r.checkMemory)},
	}
}

// skipWithoutPermission skips a check that the user's ACL forbids. Use it for checks that need more permissions than
// the store does.
func skipWithoutPermission(examine examineFunc) examineFunc {
	return func(ctx context.Context, found *Findings) error {
		err := examine(ctx, found)
		if driver.HasErrorPrefix(err, "NOPERM") {
			found.Addf(Skipped, "This user may not read the settings.").Advise("Add +info and +config|get to its ACL.", "")
			return nil
		}
		return err
	}
}

// forEachMaster calls f for the single server, or sequentially for each master of a cluster.
func (r *redis) forEachMaster(ctx context.Context, f func(master *driver.Client) error) error {
	cluster, ok := r.client.(*driver.ClusterClient)
	if !ok {
		return f(r.client.(*driver.Client))
	}
	var mu sync.Mutex
	var masters []*driver.Client
	err := cluster.ForEachMaster(ctx, func(_ context.Context, master *driver.Client) error {
		mu.Lock()
		defer mu.Unlock()
		masters = append(masters, master)
		return nil
	})
	for _, master := range masters {
		err = errors.Join(err, f(master))
	}
	return err
}

func (r *redis) checkServer(ctx context.Context, found *Findings) error {
	s := redisstore.New(r.client, &r.options)
	if err := errors.Join(s.Ping(ctx), s.Close()); err != nil {
		return err
	}
	var products []string
	err := r.forEachMaster(ctx, func(master *driver.Client) error {
		info := master.InfoMap(ctx, "server") // without the permission, all items are empty
		product := "Redis"
		version := info.Item("Server", "redis_version")
		if valkey := info.Item("Server", "valkey_version"); valkey != "" {
			product = "Valkey"
			version = valkey
		}
		checkVersion(found, product, version, 6, 2)
		products = append(products, strings.TrimSpace(product+" "+version))
		return nil
	})
	if err != nil {
		return err
	}
	slices.Sort(products)
	found.Otherwisef("%s", strings.Join(slices.Compact(products), ", "))
	return nil
}

func (r *redis) checkDurability(ctx context.Context, found *Findings) error {
	s := redisstore.New(r.client, &r.options)
	advice, err := s.Advise(ctx)
	if err := errors.Join(err, s.Close()); err != nil {
		return err
	}
	for _, sentence := range advice {
		level := Problem
		if strings.Contains(sentence, "check yourself") { // many providers disable CONFIG
			level = Skipped
			// This setting reduces the loss in a failover, but can't prevent it.
		} else if strings.Contains(sentence, "min-replicas-to-write") {
			level = Warning
		}
		found.Addf(level, "%s.", sentence)
	}
	if len(advice) > 0 {
		return nil
	}
	always := true
	err = r.forEachMaster(ctx, func(master *driver.Client) error {
		settings, err := master.ConfigGet(ctx, "appendfsync").Result()
		always = always && settings["appendfsync"] == "always"
		return err
	})
	if err != nil {
		return err
	}
	if !always {
		found.Addf(Warning, "appendfsync is everysec. If the machine crashes, you can lose the events of the last second.").
			Advise("If that is too much, set appendfsync always.", "")
	}
	found.Otherwisef("appendfsync is always, and nothing is evicted.")
	return nil
}

// readMemory returns the server's memory use and limit in bytes. A limit of 0 means unlimited.
func readMemory(ctx context.Context, master *driver.Client) (used, limit int64, err error) {
	info := master.InfoMap(ctx, "memory")
	used, _ = strconv.ParseInt(info.Item("Memory", "used_memory"), 10, 64)
	limit, _ = strconv.ParseInt(info.Item("Memory", "maxmemory"), 10, 64) // some providers omit it
	return used, limit, info.Err()
}

func (r *redis) checkMemory(ctx context.Context, found *Findings) error {
	var total int64
	err := r.forEachMaster(ctx, func(master *driver.Client) error {
		used, limit, err := readMemory(ctx, master)
		total += used
		if limit > 0 && used > limit/10*8 {
			level := Warning
			if used >= limit {
				level = Problem
			}
			found.Addf(level, "%s uses %d%% of its maxmemory. At 100%%, appends fail.", master.Options().Addr, used*100/limit).
				Advise("Raise maxmemory, or let your streams keep fewer events.", "")
		}
		return err
	})
	if err != nil {
		return err
	}
	found.Otherwisef("%.1f MiB are in use.", float64(total)/(1<<20))
	return nil
}

var escapePattern = strings.NewReplacer(`\`, `\\`, "*", `\*`, "?", `\?`, "[", `\[`).Replace

// Sandbox uses keys under the user's prefix, because ACLs often allow no others.
func (r *redis) Sandbox(name SandboxName) Sandbox {
	prefix := cmp.Or(r.options.Prefix, "rheo") + ":" + string(name)
	pattern := escapePattern(prefix) + ":*"
	return Sandbox{
		Place: "the keys " + pattern, HasServer: true,
		Create: func(ctx context.Context) error {
			return r.forEachMaster(ctx, func(master *driver.Client) error { return checkRoom(ctx, master) })
		},
		Remove: func(ctx context.Context) error {
			return r.forEachMaster(ctx, func(master *driver.Client) error { return removeKeys(ctx, master, pattern) })
		},
		Open: func(clock Clock) rheo.Store {
			options := r.options
			options.Prefix = prefix
			options.Clock = clock
			options.AllowDataLoss = true // a sandbox is always new, even if the user's store has streams
			return redisstore.New(r.client, &options)
		},
	}
}

// checkRoom fails if a sandbox could cause the user's keys to be evicted, or if we can't SCAN for its keys to remove
// them afterwards.
func checkRoom(ctx context.Context, master *driver.Client) error {
	const neededMiB = 64
	used, limit, err := readMemory(ctx, master)
	if err := cmp.Or(err, master.Scan(ctx, 0, "", 1).Err()); err != nil {
		return fmt.Errorf("%w; the user needs +info and +scan in its ACL", err)
	}
	if limit > 0 && limit-used < neededMiB<<20 {
		return fmt.Errorf("%s has less than %d MiB left below its maxmemory", master.Options().Addr, neededMiB)
	}
	return nil
}

func removeKeys(ctx context.Context, master *driver.Client, pattern string) error {
	for cursor := uint64(0); ; {
		keys, next, err := master.Scan(ctx, cursor, pattern, 1000).Result()
		if err != nil {
			return err
		}
		pipeline := master.Pipeline()
		for _, key := range keys {
			pipeline.Unlink(ctx, key) // one key at a time, because a cluster rejects commands that span slots
		}
		if _, err := pipeline.Exec(ctx); err != nil || next == 0 {
			return err
		}
		cursor = next
	}
}

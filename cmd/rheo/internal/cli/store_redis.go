package cli

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"sync"

	driver "github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/times"
	"github.com/rheo-go/rheo/store/redisstore"
)

var redisKind = storeKind{open: openRedis, createdByCommands: true, code: "redisstore.New(client, nil)"}

// redisDialerRetries limits the driver's connection attempts per call, because consumers retry calls themselves.
const redisDialerRetries = 1

// silentLogger discards the driver's log, which would duplicate our errors on stderr.
type silentLogger struct{}

func (silentLogger) Printf(context.Context, string, ...any) {}

// silenceRedisDriver must run only once, because the driver reads its logger without a lock.
var silenceRedisDriver = sync.OnceFunc(func() { driver.SetLogger(silentLogger{}) })

func openRedis(_ context.Context, r request) (rheo.Store, func() error, error) {
	client, options, err := parseRedisURL(r)
	if err != nil {
		return nil, nil, err
	}
	silenceRedisDriver()
	options.Logger = r.logger
	s := redisstore.New(client, options)
	return s, func() error { return errors.Join(s.Close(), client.Close()) }, nil
}

func parseRedisURL(r request) (driver.UniversalClient, *redisstore.Options, error) {
	// Take the scheme as written (redis, rediss or unix), because r.scheme has its aliases resolved.
	scheme, isCluster := strings.CutSuffix(strings.TrimSuffix(r.url, ":"+r.location), "+cluster")
	first, others, ok := splitHosts(r.location)
	u, err := url.Parse(scheme + ":" + first)
	// Don't return err, which may contain part of the password.
	if err != nil || !ok || u.Fragment != "" || strings.Contains(u.RawQuery, "@") {
		return nil, nil, invalidURLError(r.scheme + "://USER:PASSWORD@HOST:PORT")
	}
	query := u.Query()
	options, err := parseRedisParameters(query)
	if err != nil {
		return nil, nil, err
	}
	if !isCluster {
		if len(others) > 0 {
			return nil, nil, usagef("the URL of the store names several servers; for a cluster, write redis+cluster://")
		}
		u.RawQuery = query.Encode()
		o, err := driver.ParseURL(u.String())
		if err != nil {
			return nil, nil, usagef("the URL of the store: %v", err)
		}
		o.DialerRetries = redisDialerRetries
		return driver.NewClient(o), options, nil
	}
	query["addr"] = append(query["addr"], others...)
	u.RawQuery = query.Encode()
	o, err := driver.ParseClusterURL(u.String())
	if err != nil {
		return nil, nil, usagef("the URL of the store: %v", err)
	}
	o.DialerRetries = redisDialerRetries
	return driver.NewClusterClient(o), options, nil
}

// splitHosts reduces //USER:PASSWORD@HOST1,HOST2/MORE to its first host, and returns the other hosts separately.
func splitHosts(location string) (first string, others []string, ok bool) {
	rest, ok := strings.CutPrefix(location, "//")
	user := ""
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		user = rest[:at+1]
		rest = rest[at+1:]
	}
	end := strings.IndexAny(rest, "/?#")
	if end < 0 {
		end = len(rest)
	}
	hosts := strings.Split(rest[:end], ",")
	return "//" + user + hosts[0] + rest[end:], hosts[1:], ok
}

// parseRedisParameters parses Rheo's parameters and removes them from query, because the driver would reject them.
func parseRedisParameters(query url.Values) (*redisstore.Options, error) {
	options := &redisstore.Options{Prefix: query.Get(prefixParameter)}
	query.Del(prefixParameter)
	if window := query.Get("rheo_window"); window != "" {
		var err error
		if options.IdempotencyWindow, err = times.ParseDuration(window); err != nil {
			return nil, usagef("rheo_window is %q, must be a duration such as 24h", window)
		}
	}
	query.Del("rheo_window")
	var err error
	if options.AllowDataLoss, err = takeAllowDataLoss(query); err != nil {
		return nil, err
	}
	return options, checkParameters(query, prefixParameter, "rheo_window", dataLossParameter)
}

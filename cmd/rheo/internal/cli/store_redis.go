package cli

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"sync"

	driver "github.com/redis/go-redis/v9"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/dashboard/times"
	"github.com/rheo-go/rheo/store/redisstore"
)

var redisKind = storeKind{open: openRedis, createdByCommands: true, code: "redisstore.New(client, nil)"}

// redisDialerRetries is how often the driver tries to connect for one call. Consumers repeat the calls themselves.
const redisDialerRetries = 1

// silentLogger drops the log of the driver, which would repeat the errors on stderr.
type silentLogger struct{}

func (silentLogger) Printf(context.Context, string, ...any) {}

// silenceRedisDriver must run once only, because the driver reads its logger without a lock.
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

// parseRedisURL removes the parameters of Rheo from the URL, because the driver does not know them.
func parseRedisURL(r request) (driver.UniversalClient, *redisstore.Options, error) {
	scheme, isCluster := strings.CutSuffix(strings.TrimSuffix(r.url, ":"+r.location), "+cluster") // as it is written: redis, rediss or unix
	first, others, ok := splitHosts(r.location)
	u, err := url.Parse(scheme + ":" + first)
	if err != nil || !ok || u.Fragment != "" || strings.Contains(u.RawQuery, "@") { // err may contain a part of the password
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

// splitHosts removes all hosts except the first from //USER:PASSWORD@HOST1,HOST2/MORE, and returns them separately.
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

// parseRedisParameters removes the parameters of Rheo from the query.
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
	return options, checkParameters(query, prefixParameter, "rheo_window")
}

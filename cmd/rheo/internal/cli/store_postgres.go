package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/pgstore"
)

var postgresKind = storeKind{
	open: openPostgres, printSchema: printPostgresSchema, hasPayloadIndex: true, jobDatabase: "postgres", code: "pgstore.New(pool, nil)",
}

// Defaults, which the URL can override.
const (
	postgresConnections    = 8
	postgresConnectTimeout = 10 * time.Second
)

func openPostgres(ctx context.Context, r request) (rheo.Store, func() error, error) {
	config, options, err := parsePostgresURL(r)
	if err != nil {
		return nil, nil, err
	}
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, nil, err
	}
	options.Logger = r.logger
	s := pgstore.New(pool, options)
	return s, func() error {
		err := s.Close()
		pool.Close()
		return err
	}, nil
}

// parsePostgresURL accepts any address that pgx does. It removes Rheo's parameters, which pgx would send to the server.
func parsePostgresURL(r request) (*pgxpool.Config, *pgstore.Options, error) {
	config, err := pgxpool.ParseConfig(r.url)
	if !r.isConnectionString() {
		_, invalid := url.Parse(r.url)
		if err != nil && invalid != nil || !strings.HasPrefix(r.location, "//") || hasUnescapedPassword(r.url) {
			// Don't return err, which may contain part of the password.
			return nil, nil, invalidURLError("postgres://USER:PASSWORD@HOST:PORT/DATABASE")
		}
	}
	if err != nil {
		return nil, nil, usagef("the address of the store: %s", quotedAddress.ReplaceAllString(err.Error(), ""))
	}
	own := url.Values{}
	for name, value := range config.ConnConfig.RuntimeParams {
		if strings.HasPrefix(name, "rheo_") {
			if u, err := url.Parse(r.url); err == nil && !r.isConnectionString() {
				value = u.Query().Get(name) // decode + as a space, as the other stores do
			}
			own.Set(name, value)
			delete(config.ConnConfig.RuntimeParams, name)
		}
	}
	notify := own.Get("rheo_notify")
	if notify != "" && notify != "on" && notify != "off" {
		return nil, nil, usagef("rheo_notify is %q, must be on or off", notify)
	}
	options := &pgstore.Options{Prefix: own.Get(prefixParameter), PayloadIndex: r.payloadIndex, WithoutNotify: notify == "off"}
	listenAt := own.Get("rheo_listen")
	own.Del(prefixParameter)
	own.Del("rheo_notify")
	own.Del("rheo_listen")
	if err := checkParameters(own, "rheo_listen", prefixParameter, "rheo_notify"); err != nil {
		return nil, nil, err
	}
	if !strings.Contains(r.url, "pool_max_conns") {
		config.MaxConns = postgresConnections
	}
	if config.ConnConfig.ConnectTimeout == 0 {
		config.ConnConfig.ConnectTimeout = postgresConnectTimeout
	}
	if config.ConnConfig.RuntimeParams["application_name"] == "" {
		config.ConnConfig.RuntimeParams["application_name"] = "rheo"
	}
	switch {
	case listenAt != "" && options.WithoutNotify:
		err = usagef("rheo_notify=off turns the listener off; remove it or rheo_listen")
	case listenAt != "":
		options.ConnectListener, err = newListenerConnector(config.ConnConfig, listenAt)
	}
	return config, options, err
}

// newListenerConnector returns a function that connects with the pool's settings, but to another address. The port
// defaults to 5432.
func newListenerConnector(pooled *pgx.ConnConfig, address string) (pgstore.ConnectFunc, error) {
	u, err := url.Parse("//" + address)
	var port uint64
	if err == nil {
		port, err = strconv.ParseUint(cmp.Or(u.Port(), "5432"), 10, 16)
	}
	if err != nil || u.Host != address || u.Hostname() == "" {
		return nil, usagef("rheo_listen must be HOST or HOST:PORT; the user, the password and the database are those of the store")
	}
	renameServer := func(c *tls.Config) {
		if c != nil && c.ServerName != "" {
			c.ServerName = u.Hostname()
		}
	}
	config := pooled.Copy()
	config.Host = u.Hostname()
	config.Port = uint16(port)
	renameServer(config.TLSConfig)
	for _, fallback := range config.Fallbacks {
		fallback.Host = config.Host
		fallback.Port = config.Port
		renameServer(fallback.TLSConfig)
	}
	return func(ctx context.Context) (*pgx.Conn, error) { return pgx.ConnectConfig(ctx, config) }, nil
}

// quotedAddress matches the prefix in which a pgx error quotes the address.
var quotedAddress = regexp.MustCompile("(?s)^cannot parse `.*`: ")

// hasUnescapedPassword reports whether the password contains a character that would end the URL's host part early.
func hasUnescapedPassword(address string) bool {
	from, to := findUserPassword(address)
	return strings.ContainsAny(address[from:to], "/?#") || strings.Contains(address, "#")
}

func invalidURLError(form string) error {
	return usagef("the store is not a valid URL; write %s\nIn the password, write %%XX for everything except letters and digits", form)
}

// checkParameters rejects any rheo_ parameter in the query. The caller must have removed the known ones.
func checkParameters(query url.Values, known ...string) error {
	for name := range query {
		if strings.HasPrefix(name, "rheo_") {
			return unknownParameterError(name, known...)
		}
	}
	return nil
}

func unknownParameterError(name string, known ...string) error {
	list := strings.Replace(strings.Join(known, " and "), " and ", ", ", max(len(known)-2, 0))
	return usagef("the store URL has the unknown parameter %s; the valid ones are %s", name, list)
}

func printPostgresSchema(r request) (string, error) {
	_, options, err := parsePostgresURL(r)
	if err != nil {
		return "", err
	}
	if r.wantsBaseline {
		return joinMigrations(pgstore.Baseline(options))
	}
	return joinMigrations(pgstore.Migrations(options))
}

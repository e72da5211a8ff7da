package cli

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"net"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

var mysqlKind = storeKind{open: openMySQL, printSchema: printMySQLSchema, jobDatabase: "mysql", code: "mysqlstore.New(db, nil)"}

// mysqlDefaults can be overridden in the URL. The short wait_timeout makes the server release a command's locks if it
// is suspended in the middle of a transaction.
var mysqlDefaults = map[string]string{"timeout": "10s", "wait_timeout": "10", "tls": "preferred"}

const (
	mysqlConnections = 8
	mysqlIdleTime    = 4 * time.Second // below wait_timeout, so that the pool closes connections first
)

func openMySQL(_ context.Context, r request) (rheo.Store, func() error, error) {
	db, options, err := openMySQLPool(r)
	if err != nil {
		return nil, nil, err
	}
	options.Logger = r.logger
	s := mysqlstore.New(db, options)
	return s, func() error { return errors.Join(s.Close(), db.Close()) }, nil
}

func openMySQLPool(r request) (*sql.DB, *mysqlstore.Options, error) {
	config, options, err := parseMySQLURL(r)
	if err != nil {
		return nil, nil, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, nil, usagef("%v", err)
	}
	db := sql.OpenDB(connector)
	db.SetMaxOpenConns(mysqlConnections)
	db.SetMaxIdleConns(mysqlConnections)
	db.SetConnMaxIdleTime(mysqlIdleTime)
	return db, options, nil
}

// splitMySQLAddress parses a URL or a DSN into its server, credentials and database, and its parameters.
func splitMySQLAddress(r request) (place *mysql.Config, query url.Values, ok bool) {
	if source := strings.TrimPrefix(r.location, "//"); r.isConnectionString() || strings.Contains(source, "(") && mysqlDataSource.MatchString(source) {
		slash := strings.LastIndexByte(source, '/')
		if slash < 0 {
			return nil, nil, false
		}
		database, parameters, _ := strings.Cut(source[slash:], "?")
		place, err := mysql.ParseDSN(source[:slash] + database)
		query, invalid := url.ParseQuery(parameters)
		return place, query, err == nil && invalid == nil && place.DBName != ""
	}
	u, err := url.Parse(r.url)
	if err != nil || !strings.HasPrefix(r.location, "//") || hasUnescapedPassword(r.url) || len(u.Path) < 2 {
		return nil, nil, false
	}
	place = &mysql.Config{
		Net: "tcp", Addr: net.JoinHostPort(cmp.Or(u.Hostname(), "localhost"), cmp.Or(u.Port(), "3306")), User: u.User.Username(), DBName: u.Path[1:],
	}
	place.Passwd, _ = u.User.Password()
	return place, u.Query(), true
}

// parseMySQLURL passes all parameters to the driver, except for Rheo's own and "socket", the path of a Unix socket.
func parseMySQLURL(r request) (*mysql.Config, *mysqlstore.Options, error) {
	place, query, ok := splitMySQLAddress(r)
	if !ok { // the parser's own error could contain part of the password
		return nil, nil, invalidURLError("mysql://USER:PASSWORD@HOST:PORT/DATABASE")
	}
	options := &mysqlstore.Options{Prefix: query.Get(prefixParameter)}
	socket := query.Get("socket")
	query.Del(prefixParameter)
	query.Del("socket")
	if err := checkParameters(query, prefixParameter); err != nil {
		return nil, nil, err
	}
	for name, value := range mysqlDefaults {
		query.Set(name, cmp.Or(query.Get(name), value))
	}
	config, err := mysql.ParseDSN(place.Net + "(" + place.Addr + ")/?" + query.Encode())
	if err != nil {
		return nil, nil, usagef("%v", err)
	}
	if socket != "" {
		config.Net = "unix"
		config.Addr = socket
	}
	config.User = place.User
	config.Passwd = place.Passwd
	config.DBName = place.DBName
	config.Logger = &mysql.NopLogger{}
	return config, options, nil
}

// A statement that is waiting for a table blocks all later ones, so these surround every printed change.
const (
	mysqlLimitLockWait = "SET SESSION lock_wait_timeout = 1;\n\n"
	mysqlResetLockWait = "\nSET SESSION lock_wait_timeout = DEFAULT;\n"
)

func printMySQLSchema(r request) (string, error) {
	_, options, err := parseMySQLURL(r)
	if err != nil {
		return "", err
	}
	scripts := mysqlstore.Migrations(options)
	if r.wantsBaseline {
		scripts = mysqlstore.Baseline(options)
	}
	script, err := joinMigrations(surroundMigrations(mysqlLimitLockWait, scripts, mysqlResetLockWait))
	return omitReplacedViews(script), err
}

// mysqlView matches a view's definition, along with the comment above it.
var mysqlView = regexp.MustCompile(`(?m)^(?:--.*\n)*(CREATE OR REPLACE .* VIEW \S+ AS)(?s:.*?);\n`)

// omitReplacedViews keeps only the last definition of each view, because sqlc rejects an earlier one that is part of a
// released migration.
func omitReplacedViews(script string) string {
	for _, match := range mysqlView.FindAllStringSubmatch(script, -1) {
		if strings.Count(script, match[1]) > 1 {
			script = strings.Replace(script, match[0], "-- A view is left out here, because a later migration replaces it.\n", 1)
		}
	}
	return script
}

package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/memstore"
)

// This file opens the store named on the command line. storeKinds has an entry per URL scheme, and each database's code
// is in store_NAME.go.

const defaultStore = "file:./rheo-data"

type storeKind struct {
	// open returns the store, and a function that closes both the store and its database.
	open func(ctx context.Context, r request) (s rheo.Store, closeStore func() error, err error)
	// printSchema returns the output of `migrate --print`. It is nil if the store has no schema to print.
	printSchema func(r request) (string, error)
	// createdByCommands is true if commands such as `stream create` also create the schema, so that `rheo migrate` is
	// unnecessary.
	createdByCommands bool
	// hasPayloadIndex is true if the store supports `migrate --index payload`.
	hasPayloadIndex bool
	// jobDatabase is the database's name in package jobs. It is empty if the store can't have jobs.
	jobDatabase string
	code        string // the Go code that opens the store, shown in the tour
}

// A request says which store to open, and for what purpose.
type request struct {
	url          string
	scheme       string
	location     string // the text after "scheme:", or the whole connection string
	purpose      purpose
	payloadIndex bool // create the payload index
	logger       *slog.Logger

	// wantsBaseline makes storeKind.printSchema return the baseline instead of the migrations.
	wantsBaseline bool
}

type purpose int

const (
	using     purpose = iota // the store must exist
	creating                 // create the store if createdByCommands is set
	migrating                // create or upgrade the store
)

var storeKinds = map[string]storeKind{
	"memory":   {open: openMemory, createdByCommands: true},
	"file":     fileKind,
	"embedded": fileKind, // the former name of file:
	"sqlite": {
		open: openSQLite, printSchema: printSQLiteSchema, createdByCommands: true, jobDatabase: "sqlite", code: "sqlitestore.New(db, nil)",
	},
	"postgres":   postgresKind,
	"postgresql": postgresKind,

	"mysql": mysqlKind,

	"mongodb":     mongoKind,
	"mongodb+srv": mongoKind,

	"redis":          redisKind,
	"rediss":         redisKind,
	"redis+cluster":  redisKind,
	"rediss+cluster": redisKind,
}

func openMemory(context.Context, request) (rheo.Store, func() error, error) {
	return memstore.New(nil), func() error { return nil }, nil
}

var fileKind = storeKind{open: openDirectory, createdByCommands: true, code: "filestore.New(dir, nil)"}

func openDirectory(_ context.Context, r request) (rheo.Store, func() error, error) {
	dir, err := r.findDirectory()
	if err == nil {
		err = r.checkExists(dir)
	}
	if err != nil {
		return nil, nil, err
	}
	s := filestore.Join(dir, nil)
	return s, s.Close, nil
}

// checkExists returns an error if the command needs an existing store, but its file or directory is missing.
func (r request) checkExists(file string) error {
	if _, err := os.Stat(file); r.purpose == using && errors.Is(err, fs.ErrNotExist) {
		return withAdvice(fmt.Errorf("there is no store in %s", file),
			"To use another store, set --store or RHEO_STORE. To create this one:\n  rheo --store %s stream create NAME", quoteWord(r.url))
	}
	return nil
}

type connection struct {
	*rheo.Client
	store rheo.Store
	close func() error
}

func (a *app) storeURL() string {
	for _, url := range []string{a.storeFlag, os.Getenv("RHEO_STORE")} {
		if url != "" {
			return url
		}
	}
	return defaultStore
}

var readableAddress = regexp.MustCompile(`^[\w./~-]*$|^\w+://\w*:[^@]*@[\w.:/-]*$`)

func (a *app) findStoreKind(url string, p purpose) (storeKind, request, error) {
	r := parseAddress(url)
	r.purpose = p
	r.logger = a.newLogger()
	if kind, ok := a.stores[r.scheme]; ok {
		return kind, r, nil
	}
	known := strings.Join(slices.Sorted(maps.Keys(a.stores)), ":, ") + ":"
	if !readableAddress.MatchString(r.url) { // don't echo an address whose password we can't locate
		return storeKind{}, r, usagef("the store must begin with one of %s", known)
	}
	return storeKind{}, r, usagef("the store %q must begin with one of %s", a.hidePasswords(r.url), known)
}

func (a *app) connect(ctx context.Context, url string, p purpose) (*connection, error) {
	kind, r, err := a.findStoreKind(url, p)
	if err != nil {
		return nil, err
	}
	return a.connectTo(ctx, kind, r)
}

func (a *app) connectTo(ctx context.Context, kind storeKind, r request) (*connection, error) {
	s, closeStore, err := kind.open(ctx, r)
	if err != nil {
		return nil, err
	}
	ensureSchema := r.purpose == migrating || r.purpose == creating && kind.createdByCommands
	if err := checkStore(ctx, s, ensureSchema); err != nil {
		return nil, errors.Join(err, closeStore())
	}
	client := rheo.New(s, &rheo.Options{Logger: r.logger, ProcessName: a.processName, IsOperator: true})
	return &connection{Client: client, store: s, close: closeStore}, nil
}

// checkStore makes a first call to the store. Consumers normally wait for an unreachable store, but at startup the
// likely cause is a wrong URL, so we fail instead.
func checkStore(ctx context.Context, s rheo.Store, ensureSchema bool) error {
	if s, ok := s.(interface {
		EnsureSchema(ctx context.Context) error
	}); ok && ensureSchema {
		return s.EnsureSchema(ctx)
	}
	if s, ok := s.(interface {
		Ping(ctx context.Context) error
	}); ok {
		return s.Ping(ctx)
	}
	_, err := s.Streams(ctx)
	return err
}

// withStore calls f with a connection to the command's store, which must exist. With --watch, it calls f repeatedly.
func (a *app) withStore(ctx context.Context, f func(c *connection) error) error {
	return a.withStoreFor(ctx, using, f)
}

func (a *app) withStoreFor(ctx context.Context, p purpose, f func(c *connection) error) (err error) {
	c, err := a.connect(ctx, a.storeURL(), p)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
	if err := a.resolveOneStream(ctx, c.Client); err != nil {
		return err
	}
	if a.watch || a.watchInterval > 0 {
		err = a.watchOutput(ctx, func() error { return f(c) })
	} else {
		err = f(c)
	}
	if errors.Is(err, rheo.ErrNotFound) {
		err = a.explainNotFound(ctx, c, err)
	}
	return err
}

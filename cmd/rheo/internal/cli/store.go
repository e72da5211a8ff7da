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

// This file opens the store that the command line names. storeKinds has an entry for each scheme of a URL, and the
// files store_NAME.go have the code for each database.

const defaultStore = "file:./rheo-data"

// storeKind says how to use the stores whose URL begins with one scheme.
type storeKind struct {
	// open returns the store, and a function that closes it and its database.
	open func(ctx context.Context, r request) (s rheo.Store, closeStore func() error, err error)
	// printSchema returns what `migrate --print` prints. It is nil if there is nothing to print.
	printSchema func(r request) (string, error)
	// createdByCommands is true if the commands that create something also create the schema, so that nobody needs to run
	// `rheo migrate`.
	createdByCommands bool
	// hasPayloadIndex is true if `migrate --index payload` works.
	hasPayloadIndex bool
	code            string // the line of Go that opens it, for the tour
}

// request says which store to open, and for what.
type request struct {
	url          string
	scheme       string
	location     string // what follows the scheme and its colon, or the whole connection string
	purpose      purpose
	payloadIndex bool // create it
	logger       *slog.Logger
}

type purpose int

const (
	using     purpose = iota // the store must exist
	creating                 // if createdByCommands is true, the store is created
	migrating                // the store is created or brought up to date
)

var storeKinds = map[string]storeKind{
	"memory":   {open: openMemory, createdByCommands: true},
	"file":     fileKind,
	"embedded": fileKind, // the earlier name
	"sqlite": {
		open: openSQLite, printSchema: printSQLiteSchema, createdByCommands: true, code: "sqlitestore.New(db, nil)",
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

// checkExists returns an error if the command wants to use a store and its file or directory does not exist.
func (r request) checkExists(file string) error {
	if _, err := os.Stat(file); r.purpose == using && errors.Is(err, fs.ErrNotExist) {
		return withAdvice(fmt.Errorf("there is no store in %s", file),
			"To use another store, set --store or RHEO_STORE. To create this one:\n  rheo --store %s stream create NAME", quoteWord(r.url))
	}
	return nil
}

// connection is a store that is open, and a client for it.
type connection struct {
	*rheo.Client
	store rheo.Store
	close func() error
}

// storeURL returns the URL of the store that the command line or the environment names.
func (a *app) storeURL() string {
	for _, url := range []string{a.storeFlag, os.Getenv("RHEO_STORE")} {
		if url != "" {
			return url
		}
	}
	return defaultStore
}

var readableAddress = regexp.MustCompile(`^[\w./~-]*$|^\w+://\w*:[^@]*@[\w.:/-]*$`)

// findStoreKind returns how to open the store with this URL.
func (a *app) findStoreKind(url string, p purpose) (storeKind, request, error) {
	r := parseAddress(url)
	r.purpose = p
	r.logger = a.newLogger()
	if kind, ok := a.stores[r.scheme]; ok {
		return kind, r, nil
	}
	known := strings.Join(slices.Sorted(maps.Keys(a.stores)), ":, ") + ":"
	if !readableAddress.MatchString(r.url) { // nobody knows where it has its password
		return storeKind{}, r, usagef("the store must begin with one of %s", known)
	}
	return storeKind{}, r, usagef("the store %q must begin with one of %s", a.hidePasswords(r.url), known)
}

// connect opens a store. The caller closes the connection.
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

// checkStore makes the first call to a store. A consumer waits for a store that is away, but if a store cannot be reached when
// the command begins, its URL is probably wrong.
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

// withStore calls f with a connection to the store of the command, which must exist. With --watch, it calls f again and again.
func (a *app) withStore(ctx context.Context, f func(c *connection) error) error {
	return a.withStoreFor(ctx, using, f)
}

func (a *app) withStoreFor(ctx context.Context, p purpose, f func(c *connection) error) (err error) {
	c, err := a.connect(ctx, a.storeURL(), p)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.close()) }()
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

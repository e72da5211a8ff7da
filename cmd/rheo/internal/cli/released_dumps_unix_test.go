//go:build unix

package cli

import (
	"archive/zip"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/storeparts"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/kvstore"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
	"github.com/rheo-go/rheo/store/storekit"
)

// dumpedStore is an empty database whose content can be saved in a folder, and restored from there.
type dumpedStore struct {
	url           string                                         // empty if the command cannot open it
	open          func() (s rheo.Store, closeStore func() error) // also migrates
	openAt        func(clock storekit.Clock) rheo.Store          // does not migrate; the end of the test closes the store
	dump, restore func(dir string)
	runPrinted    func(s *shellOf)                         // applies the output of rheo migrate --print; nil if the store has no schema
	begin         func() (tx rheo.Tx, commit func() error) // nil if a transaction leaves nothing to collect
}

var dumpedStores = map[string]func(*testing.T) dumpedStore{
	"file":     dumpedDirectory,
	"sqlite":   dumpedSQLite,
	"postgres": dumpedPostgres,
	"mysql":    dumpedMySQL,
	"redis":    dumpedRedis,
	"mongo":    dumpedMongo,
	"kv":       dumpedKV,
}

func dumpedAt(t *testing.T, url string) dumpedStore {
	t.Helper()
	return dumpedStore{url: url, open: func() (rheo.Store, func() error) {
		a := &app{stdout: io.Discard, stderr: t.Output(), stores: storeKinds}
		c := value(a.connect(t.Context(), url, migrating))(t)
		return c.store, c.close
	}}
}

// closeAfterTest returns c, and closes it when the test ends.
func closeAfterTest[C io.Closer](t *testing.T, c C) C {
	t.Helper()
	t.Cleanup(func() { must(t, c.Close()) })
	return c
}

func dumpedDirectory(t *testing.T) dumpedStore {
	t.Helper()
	data := t.TempDir()
	d := dumpedFiles(t, "file:"+data, data)
	d.openAt = func(clock storekit.Clock) rheo.Store {
		return closeAfterTest(t, filestore.New(data, &filestore.Options{Clock: clock}))
	}
	return d
}

func dumpedSQLite(t *testing.T) dumpedStore {
	t.Helper()
	data := t.TempDir()
	file := filepath.Join(data, "shop.db")
	d := dumpedFiles(t, "sqlite:"+file, data)
	d.openAt = func(clock storekit.Clock) rheo.Store {
		db := closeAfterTest(t, value(sql.Open("sqlite", file))(t))
		return closeAfterTest(t, sqlitestore.New(db, &sqlitestore.Options{Clock: clock}))
	}
	d.runPrinted = func(s *shellOf) {
		runPrintedSQL(s, closeAfterTest(t, value(sql.Open("sqlite", file))(t)), "rheo_schema")
	}
	return d
}

// dumpedFiles is for a store that keeps everything in the folder data.
func dumpedFiles(t *testing.T, url, data string) dumpedStore {
	t.Helper()
	d := dumpedAt(t, url)
	d.dump = func(dir string) {
		out := value(os.Create(filepath.Join(dir, "data.zip")))(t)
		archive := zip.NewWriter(out)
		must(t, errors.Join(archive.AddFS(os.DirFS(data)), archive.Close(), out.Close()))
	}
	d.restore = func(dir string) {
		archive := value(zip.OpenReader(filepath.Join(dir, "data.zip")))(t)
		must(t, errors.Join(os.CopyFS(data, archive), archive.Close()))
	}
	return d
}

// saveSQL leaves out comments, and commands that only some versions of the client know.
func saveSQL(t *testing.T, dir, statements string) {
	t.Helper()
	statements = regexp.MustCompile(`(?m)^(--.*|\\.*|/\*M!.*|)\n`).ReplaceAllString(statements+"\n", "")
	must(t, os.WriteFile(filepath.Join(dir, "dump.sql"), []byte(statements), 0o600))
}

func dumpedPostgres(t *testing.T) dumpedStore {
	t.Helper()
	ctx, server := t.Context(), testservers.Postgres(t)
	d := dumpedAt(t, server.Database(t))
	d.openAt = func(clock storekit.Clock) rheo.Store {
		pool := value(pgxpool.New(ctx, d.url))(t)
		t.Cleanup(pool.Close)
		return closeAfterTest(t, pgstore.New(pool, &pgstore.Options{Clock: clock}))
	}
	d.dump = func(dir string) {
		saveSQL(t, dir, value(server.Run(ctx, "pg_dump", "--no-owner", "--inserts", d.url))(t))
	}
	d.restore = func(dir string) {
		if out, err := server.Run(ctx, "psql", "-Xq", "-v", "ON_ERROR_STOP=1", "-f", filepath.Join(dir, "dump.sql"), d.url); err != nil {
			t.Fatal(err, out)
		}
	}
	d.runPrinted = func(s *shellOf) {
		version := askPostgres(t, d.url, "SELECT max(version)::text FROM rheo_migrations")[0]
		s.psql(s.ok("migrate", "--print", "--after", version))
	}
	d.begin = func() (rheo.Tx, func() error) {
		conn := value(pgx.Connect(ctx, d.url))(t)
		t.Cleanup(func() { _ = conn.Close(context.WithoutCancel(ctx)) })
		tx := value(conn.Begin(ctx))(t)
		return pgstore.PgxTx(tx), func() error { return tx.Commit(ctx) }
	}
	return d
}

func dumpedMySQL(t *testing.T) dumpedStore {
	t.Helper()
	ctx, server := t.Context(), testservers.MySQL(t)
	name := server.CreateDatabase(t)
	d := dumpedAt(t, server.URL(name))
	d.openAt = func(clock storekit.Clock) rheo.Store {
		db := closeAfterTest(t, value(sql.Open("mysql", server.DSN(name)))(t))
		return closeAfterTest(t, mysqlstore.New(db, &mysqlstore.Options{Clock: clock}))
	}
	d.dump = func(dir string) {
		dump := exec.CommandContext(ctx, "mariadb-dump", "--no-defaults", "--socket="+server.Socket(), "--user=root", "--hex-blob", name)
		saveSQL(t, dir, string(value(dump.Output())(t)))
	}
	d.restore = func(dir string) {
		value(server.RunSQL(ctx, "USE "+name+";\n"+string(value(os.ReadFile(filepath.Join(dir, "dump.sql")))(t))))(t)
	}
	d.runPrinted = func(s *shellOf) {
		runPrintedSQL(s, closeAfterTest(t, value(sql.Open("mysql", server.DSN(name)+"?multiStatements=true"))(t)), "rheo_migrations")
	}
	d.begin = func() (rheo.Tx, func() error) {
		db := value(sql.Open("mysql", server.DSN(name)))(t)
		t.Cleanup(func() { _ = db.Close() })
		tx := value(db.BeginTx(ctx, nil))(t)
		return mysqlstore.SQLTx(tx), tx.Commit
	}
	return d
}

// keyDump has the values of a database by their keys.
type keyDump map[string][]byte

func (k keyDump) save(t *testing.T, dir string) {
	t.Helper()
	var entries [][2][]byte // keys need not be text
	for _, key := range slices.Sorted(maps.Keys(k)) {
		entries = append(entries, [2][]byte{[]byte(key), k[key]})
	}
	must(t, os.WriteFile(filepath.Join(dir, "keys.json"), value(json.Marshal(entries))(t), 0o600))
}

func (k keyDump) load(t *testing.T, dir string) keyDump {
	t.Helper()
	var entries [][2][]byte
	must(t, json.Unmarshal(value(os.ReadFile(filepath.Join(dir, "keys.json")))(t), &entries))
	for _, entry := range entries {
		k[string(entry[0])] = entry[1]
	}
	return k
}

func dumpedRedis(t *testing.T) dumpedStore {
	t.Helper()
	ctx, server := t.Context(), testservers.OwnRedis(t)
	client := redis.NewClient(&redis.Options{Addr: server.Address()})
	t.Cleanup(func() { _ = client.Close() })
	d := dumpedAt(t, server.URL())
	d.openAt = func(clock storekit.Clock) rheo.Store {
		return closeAfterTest(t, redisstore.New(client, &redisstore.Options{Clock: clock}))
	}
	d.dump = func(dir string) {
		keys := keyDump{}
		for _, key := range value(client.Keys(ctx, "*").Result())(t) {
			keys[key] = value(client.Dump(ctx, key).Bytes())(t)
		}
		keys.save(t, dir)
	}
	d.restore = func(dir string) {
		for key, dump := range (keyDump{}).load(t, dir) {
			must(t, client.Restore(ctx, key, 0, string(dump)).Err())
		}
	}
	return d
}

// mongoLine is a line of a dump. It has an index or a document.
type mongoLine struct {
	Collection string   `bson:"collection"`
	Index      bson.Raw `bson:"index,omitempty"`
	Document   bson.Raw `bson:"document,omitempty"`
}

func dumpedMongo(t *testing.T) dumpedStore {
	t.Helper()
	ctx, address := t.Context(), testservers.Mongo(t)
	client := value(mongo.Connect(options.Client().ApplyURI(address)))(t)
	db := client.Database("released_" + bson.NewObjectID().Hex())
	t.Cleanup(func() {
		ctx := context.WithoutCancel(ctx)
		must(t, db.Drop(ctx))
		must(t, client.Disconnect(ctx))
	})
	d := dumpedAt(t, regexp.MustCompile(`(//[^/?]*)[^?]*`).ReplaceAllString(address, "${1}/"+db.Name()))
	d.openAt = func(clock storekit.Clock) rheo.Store {
		return closeAfterTest(t, mongostore.New(db, &mongostore.Options{Clock: clock}))
	}
	d.runPrinted = func(s *shellOf) { runPrintedMongosh(s, db) }
	d.dump = func(dir string) {
		var text []byte
		add := func(line mongoLine) {
			text = append(append(text, value(bson.MarshalExtJSON(line, true, false))(t)...), '\n')
		}
		for _, name := range value(db.ListCollectionNames(ctx, bson.D{}))(t) {
			for indexes := value(db.Collection(name).Indexes().List(ctx))(t); indexes.Next(ctx); {
				add(mongoLine{Collection: name, Index: indexes.Current})
			}
			for documents := value(db.Collection(name).Find(ctx, bson.D{}))(t); documents.Next(ctx); {
				add(mongoLine{Collection: name, Document: documents.Current})
			}
		}
		must(t, os.WriteFile(filepath.Join(dir, "dump.ndjson"), text, 0o600))
	}
	d.restore = func(dir string) {
		for text := range strings.Lines(string(value(os.ReadFile(filepath.Join(dir, "dump.ndjson")))(t))) {
			var line mongoLine
			must(t, bson.UnmarshalExtJSON([]byte(text), true, &line))
			if line.Index == nil {
				value(db.Collection(line.Collection).InsertOne(ctx, line.Document))(t)
				continue
			}
			must(t, db.RunCommand(ctx, bson.D{{Key: "createIndexes", Value: line.Collection}, {Key: "indexes", Value: bson.A{line.Index}}}).Err())
		}
	}
	return d
}

func dumpedKV(t *testing.T) dumpedStore {
	t.Helper()
	keys := keyDump{}
	openAt := func(clock storekit.Clock) rheo.Store { return kvstore.New(keyDatabase{keys, clock}, nil) }
	return dumpedStore{
		open: func() (rheo.Store, func() error) {
			return openAt(storeparts.SystemClock()), func() error { return nil }
		},
		openAt:  openAt,
		dump:    func(dir string) { keys.save(t, dir) },
		restore: func(dir string) { keys.load(t, dir) },
	}
}

// keyDatabase is a database for kvstore, if only one goroutine uses it and no call fails.
type keyDatabase struct {
	keyDump
	clock storekit.Clock
}

func (k keyDatabase) View(_ context.Context, run func(kvstore.Tx) error) error   { return run(k) }
func (k keyDatabase) Update(_ context.Context, run func(kvstore.Tx) error) error { return run(k) }
func (k keyDatabase) Now() (time.Time, error)                                    { return k.clock.Now(), nil }

func (k keyDump) Get(key string) ([]byte, error)     { return k[key], nil }
func (k keyDump) Put(key string, value []byte) error { k[key] = value; return nil }
func (k keyDump) Delete(key string) error            { delete(k, key); return nil }

func (k keyDump) Scan(from, to string, limit int) (entries []kvstore.Entry, _ error) {
	for _, key := range slices.Sorted(maps.Keys(k)) {
		if from <= key && key < to && len(entries) < limit {
			entries = append(entries, kvstore.Entry{Key: key, Value: k[key]})
		}
	}
	return entries, nil
}

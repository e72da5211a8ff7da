package database

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	driver "go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mongostore"
	"github.com/rheo-go/rheo/store/storetest"
)

type mongo struct {
	db      *driver.Database
	options mongostore.Options
}

// Mongo returns the database of a mongostore.
func Mongo(config *options.ClientOptions, name string, storeOptions *mongostore.Options, wrap WrapConn) (Database, error) {
	client, err := driver.Connect(config.SetDialer(mongoDialer(wrap.wrapDialer(new(net.Dialer).DialContext))))
	if err != nil {
		return nil, err
	}
	return &mongo{client.Database(name), *storeOptions}, nil
}

type mongoDialer dialFunc

func (dial mongoDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return dial(ctx, network, address)
}

func (m *mongo) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	return m.db.Client().Disconnect(ctx)
}

func (m *mongo) Checks() []Check {
	readTime := func(ctx context.Context) (time.Time, error) {
		hello, err := m.runHello(ctx)
		return hello.LocalTime, err
	}
	return []Check{
		storeCheck(m.checkServer), clockCheck(readTime), durabilityCheck(m.checkDurability),
		settingsCheck(func() adviser { return mongostore.New(m.db, &m.options) }), indexCheck(m.checkIndexes),
	}
}

type mongoHello struct {
	LocalTime time.Time `bson:"localTime"`
	Writable  bool      `bson:"isWritablePrimary"`
	SetName   string    `bson:"setName"`
	Arbiters  []string  `bson:"arbiters"`
	Message   string    `bson:"msg"`
}

func (h *mongoHello) isSingleServer() bool { return h.SetName == "" && h.Message != "isdbgrid" }

func (m *mongo) runCommand(ctx context.Context, name string, reply any) error {
	return m.db.RunCommand(ctx, bson.D{{Key: name, Value: 1}}).Decode(reply)
}

func (m *mongo) runHello(ctx context.Context) (hello mongoHello, err error) {
	err = m.runCommand(ctx, "hello", &hello)
	return hello, err
}

func (m *mongo) checkServer(ctx context.Context, found *Findings) error {
	var build struct{ Version string }
	if err := m.runCommand(ctx, "buildInfo", &build); err != nil {
		return err
	}
	checkVersion(found, "MongoDB", build.Version, 5, 0)
	hello, err := m.runHello(ctx)
	switch {
	case err != nil:
		return err
	case !hello.Writable:
		found.Addf(Problem, "This server is not the primary.").Advise("Name the replica set in the URL, without directConnection.", "")
	case hello.isSingleServer():
		found.Addf(Note, "MongoDB %s runs as a single server, so there are no transactions, and consumers poll.", build.Version).
			Advise("To change that, make it a replica set. One member is enough.", "")
	}
	found.Otherwisef("MongoDB %s", build.Version)
	return nil
}

// checkDurability has little to check, because the store sets its own write concern.
func (m *mongo) checkDurability(ctx context.Context, found *Findings) error {
	hello, err := m.runHello(ctx)
	if err != nil {
		return err
	}
	if len(hello.Arbiters) > 0 {
		found.Addf(Warning, "The replica set has an arbiter. Rheo writes to a majority, so appends can stop while one member is down.").
			Advise("Replace the arbiter with a member that has data.", "")
	}
	found.Otherwisef("Each write is journaled by a majority of members.")
	return nil
}

func (m *mongo) checkIndexes(ctx context.Context, found *Findings) error {
	indexes, err := mongostore.Indexes(&m.options)
	if err != nil {
		return err
	}
	var needed []neededIndex
	var collections []string
	for _, i := range indexes {
		var fields, keys []string
		for _, key := range i.Keys {
			fields = append(fields, key.Key)
			keys = append(keys, fmt.Sprintf("%q: 1", key.Key))
		}
		create := fmt.Sprintf("db.getCollection(%q).createIndex(\n{%s},\n{name: %q, unique: %t})",
			i.Collection, strings.Join(keys, ", "), i.Name, i.Unique)
		needed = append(needed, neededIndex{index{i.Collection, strings.Join(fields, ", "), i.Unique}, create})
		collections = append(collections, i.Collection)
	}
	existing, err := m.listIndexes(ctx, slices.Compact(collections))
	switch {
	case err != nil:
		return err
	case len(existing) == 0: // an existing collection would have an index on _id
		found.Addf(Skipped, noSchema)
	default:
		compareIndexes(found, needed, existing)
	}
	return nil
}

func (m *mongo) listIndexes(ctx context.Context, collections []string) (existing []index, err error) {
	for _, collection := range collections {
		cursor, err := m.db.Collection(collection).Indexes().List(ctx)
		if err != nil {
			return nil, err
		}
		var listed []struct {
			Key            bson.D
			Unique, Hidden bool
		}
		if err := cursor.All(ctx, &listed); err != nil {
			return nil, err
		}
		for _, i := range listed {
			var fields []string
			for _, key := range i.Key {
				fields = append(fields, key.Key)
			}
			if !i.Hidden {
				existing = append(existing, index{collection, strings.Join(fields, ", "), i.Unique})
			}
		}
	}
	return existing, nil
}

// Sandbox uses collections in the user's database, because the readWrite role grants access to no other database.
func (m *mongo) Sandbox(name SandboxName) Sandbox {
	prefix := string(name) + "_"
	remove := func(ctx context.Context) error {
		collections, err := m.db.ListCollectionNames(ctx, bson.D{})
		for _, collection := range collections {
			if strings.HasPrefix(collection, prefix) {
				err = errors.Join(err, m.db.Collection(collection).Drop(ctx))
			}
		}
		return err
	}
	return Sandbox{
		Place: "the collections " + prefix + "*", HasServer: true, BeginTx: m.beginTx, Remove: remove,
		Create: func(ctx context.Context) error { // nothing exists yet, so this only tests our permissions
			if err := errors.Join(remove(ctx), m.db.Collection(prefix+"log").Drop(ctx)); err != nil {
				return fmt.Errorf("%w; the user needs the role readWrite", err)
			}
			return nil
		},
		Open: func(clock Clock) rheo.Store {
			o := m.options
			o.Prefix = prefix
			o.Clock = clock
			return mongostore.New(m.db, &o)
		},
	}
}

func (m *mongo) beginTx(ctx context.Context) (tx storetest.Transaction, err error) {
	if hello, err := m.runHello(ctx); err != nil {
		return tx, err
	} else if hello.isSingleServer() {
		return tx, rheo.ErrUnsupported
	}
	session, err := m.db.Client().StartSession()
	if err != nil {
		return tx, err
	}
	tx.Tx = mongostore.SessionTx(session)
	tx.Commit = func() error { return session.CommitTransaction(ctx) }
	tx.Rollback = func() error { // the suite calls this for every transaction, even after ctx is cancelled
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
		defer cancel()
		session.EndSession(ctx) // aborts an open transaction
		return nil
	}
	return tx, session.StartTransaction(options.Transaction().
		SetReadConcern(readconcern.Majority()).SetWriteConcern(writeconcern.Majority()).SetReadPreference(readpref.Primary()))
}

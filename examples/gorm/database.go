package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/glebarez/sqlite"
	"gorm.io/driver/mysql"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// This is the only file that knows which database the service runs on. Your own service needs just one of the three.

// poolSize follows from the load: 150 transactions per second that take 20 ms each keep three connections busy. Twice
// as many let the groups catch up after an outage, and four more are for Rheo's own calls.
const poolSize = 10

// database is one connection pool.
type database struct {
	orm  *gorm.DB
	pool *sql.DB
	txs  rheo.Transactor[*gorm.DB]
}

func openDatabase(address string) (*database, error) {
	dialector, err := chooseDialector(address)
	if err != nil {
		return nil, err
	}
	db, err := gorm.Open(dialector)
	if err != nil {
		return nil, err
	}
	pool, err := db.DB()
	if err != nil {
		return nil, err
	}
	pool.SetMaxOpenConns(poolSize)
	pool.SetMaxIdleConns(poolSize)
	pool.SetConnMaxIdleTime(10 * time.Second) // shorter than MySQL's wait_timeout

	begin := func(ctx context.Context, options *sql.TxOptions) (*gorm.DB, error) {
		tx := db.WithContext(ctx).Begin(options)
		return tx, tx.Error
	}
	txs := rheo.NewTransactor(pool, begin, func(tx *gorm.DB) rheo.SQLExecutor { return tx.Statement.ConnPool })
	return &database{orm: db, pool: pool, txs: txs}, nil
}

func chooseDialector(address string) (gorm.Dialector, error) {
	scheme, rest, _ := strings.Cut(address, ":")
	switch scheme {
	case "sqlite":
		return sqlite.Open("file:" + rest + "?_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)"), nil
	case "postgres", "postgresql":
		return postgres.Open(address), nil
	case "mysql", "mariadb":
		u, err := url.Parse(address)
		if err != nil {
			return nil, errors.New("cannot parse --database; write mysql://USER:PASSWORD@HOST:PORT/DATABASE") // err would show the password
		}
		const defaults = "parseTime=true&wait_timeout=30&timeout=5s&readTimeout=30s"
		password, _ := u.User.Password()
		return mysql.Open(fmt.Sprintf("%s:%s@tcp(%s)%s?%s&%s", u.User.Username(), password, u.Host, u.Path, defaults, u.RawQuery)), nil
	}
	return nil, errors.New("--database must be sqlite:FILE, or a mysql:// or postgres:// URL")
}

// sqlStore is what the three SQL stores have in common.
type sqlStore interface {
	rheo.Store
	EnsureSchema(ctx context.Context) error
	Close() error
}

func (d *database) newStore() sqlStore {
	switch d.orm.Name() {
	case "postgres":
		return pgstore.NewSQL(d.pool, nil)
	case "mysql":
		return mysqlstore.New(d.pool, nil)
	default:
		return sqlitestore.New(d.pool, nil)
	}
}

// migrate creates the tables of the service and of the store.
func (d *database) migrate(ctx context.Context, store sqlStore) error {
	if err := d.orm.WithContext(ctx).AutoMigrate(&Appointment{}, &Invoice{}); err != nil {
		return err
	}
	return store.EnsureSchema(ctx)
}

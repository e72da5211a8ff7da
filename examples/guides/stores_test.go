package guides

import (
	"context"
	"database/sql"
	"log"
	"os"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/docpages"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/rheotest"
	"github.com/rheo-go/rheo/store/filestore"
	"github.com/rheo-go/rheo/store/pgstore"
	"github.com/rheo-go/rheo/store/redisstore"
	"github.com/rheo-go/rheo/store/sqlitestore"
)

// useClient publishes an order and handles it.
func useClient(t *testing.T, client *rheo.Client) {
	t.Helper()
	orders, err := client.EnsureStream(t.Context(), "orders", nil)
	must(t, err)
	must(t, publishOrder(t.Context(), orders, Order{ID: "o-1"}))
	expect(t, rheotest.Consume(t, newGroup(t, orders, "billing"), finishEvent), "[acknowledge]")
}

func TestFiles(t *testing.T) {
	t.Chdir(t.TempDir())

	store := filestore.New("shop-data", nil)
	defer store.Close()
	client := rheo.New(store, nil)

	useClient(t, client)
}

func TestSQLite(t *testing.T) {
	statements := readStatements(t, "guides/sqlite.md")
	t.Chdir(t.TempDir())
	ctx := t.Context()

	db, err := sql.Open("sqlite", "file:shop.db?_txlock=immediate"+
		"&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)")
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	store := sqlitestore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	client := rheo.New(store, nil)

	useClient(t, client)
	for _, statement := range statements {
		_, err := db.ExecContext(ctx, statement)
		must(t, err)
	}
}

func TestRedis(t *testing.T) {
	t.Setenv("REDIS_ADDR", testservers.OwnRedis(t).Address())

	rdb := redis.NewClient(&redis.Options{Addr: os.Getenv("REDIS_ADDR")})
	defer rdb.Close()
	store := redisstore.New(rdb, nil)
	defer store.Close()
	client := rheo.New(store, nil)

	useClient(t, client)
}

func placeOrder(ctx context.Context, pool *pgxpool.Pool, orders *rheo.Stream, order Order) error {
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "INSERT INTO orders (id) VALUES ($1)", order.ID); err != nil {
			return err
		}
		placed := rheo.Event{Type: "order.placed", Key: order.Customer, Payload: rheo.JSON(order)}
		return orders.AppendTx(ctx, pgstore.PgxTx(tx), placed)
	})
}

func writeInvoice(pool *pgxpool.Pool) rheo.Handler {
	return rheo.HandleJSON(rheo.InTx(pgstore.NewTransactor(pool), func(ctx context.Context, tx pgx.Tx, _ *rheo.Delivery, order Order) error {
		_, err := tx.Exec(ctx, "INSERT INTO invoices (order_id) VALUES ($1)", order.ID)
		return err
	}))
}

func TestPostgres(t *testing.T) {
	t.Setenv("DATABASE_URL", testservers.Postgres(t).Database(t))
	ctx := t.Context()

	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()
	store := pgstore.New(pool, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	client := rheo.New(store, nil)

	useClient(t, client)
	_, err = pool.Exec(ctx, "CREATE TABLE orders (id text); CREATE TABLE invoices (order_id text)")
	must(t, err)
	orders := client.Stream("orders")
	must(t, placeOrder(ctx, pool, orders, Order{ID: "o-2"}))
	expect(t, rheotest.Consume(t, orders.Group("billing"), writeInvoice(pool)), "[acknowledge]")
	var invoiced []string
	must(t, pool.QueryRow(ctx, "SELECT array_agg(id) FROM orders JOIN invoices ON order_id = id").Scan(&invoiced))
	expect(t, invoiced, "[o-2]")

	for _, statement := range slices.Concat(readStatements(t, "guides/postgres.md"), readStatements(t, "reference/postgres.md")) {
		_, err := pool.Exec(ctx, statement)
		must(t, err)
	}
}

// readStatements returns the SQL blocks of a page below docs.
func readStatements(t *testing.T, page string) []string {
	t.Helper()
	text, err := os.ReadFile("../../docs/" + page)
	must(t, err)
	var statements []string
	for _, block := range docpages.Parse(page, string(text)).Blocks {
		if block.Language == "sql" {
			statements = append(statements, block.Text)
		}
	}
	if len(statements) == 0 {
		t.Fatalf("%s has no SQL", page)
	}
	return statements
}

func openBehindPooler(pool *pgxpool.Pool, directURL string) *pgstore.Store {
	return pgstore.New(pool, &pgstore.Options{
		ConnectListener: pgstore.ConnectFunc(func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, directURL) }),
	})
}

func TestPostgresBehindPooler(t *testing.T) {
	direct := testservers.Postgres(t).Database(t)
	pool, err := pgxpool.New(t.Context(), testservers.PgBouncer(t, direct)+"&default_query_exec_mode=exec")
	must(t, err)
	defer pool.Close()
	store := openBehindPooler(pool, direct)
	defer store.Close()
	must(t, store.EnsureSchema(t.Context()))
	useClient(t, rheo.New(store, nil))
}

package mysqlstore_test

import (
	"database/sql"
	"log"
	"os"
	"regexp"
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// TestGuide has the code of docs/guides/mysql.md, and runs its SQL.
func TestGuide(t *testing.T) {
	ctx, dsn := t.Context(), newDatabase(t)+"?wait_timeout=30&timeout=5s&readTimeout=10s"

	db, err := sql.Open("mysql", dsn) // "app:secret@tcp(localhost)/shop?wait_timeout=30&timeout=5s&readTimeout=10s"
	if err != nil {
		log.Fatal(err)
	}
	defer db.Close()
	db.SetMaxIdleConns(20)
	db.SetConnMaxIdleTime(10 * time.Second)
	store := mysqlstore.New(db, nil)
	defer store.Close()
	if err := store.EnsureSchema(ctx); err != nil {
		log.Fatal(err)
	}
	client := rheo.New(store, nil)

	_, err = client.EnsureStream(ctx, "orders", nil)
	noError(t, err)
	guide, err := os.ReadFile("../../docs/guides/mysql.md")
	noError(t, err)
	statements := regexp.MustCompile(`(?m)^SELECT [^;]+`).FindAllString(string(guide), -1)
	checkEqual(t, "statements", len(statements), 3)
	for _, statement := range statements {
		execSQL(t, db, statement)
	}
}

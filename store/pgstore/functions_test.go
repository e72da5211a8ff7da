package pgstore

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// readDefinitions returns the text of each function of Rheo, by its name and parameters.
func readDefinitions(t *testing.T, conn *pgx.Conn) map[string]string {
	t.Helper()
	rows, err := conn.Query(t.Context(), `SELECT oid::regprocedure::text, pg_get_functiondef(oid) FROM pg_proc WHERE starts_with(proname, 'rheo_')`)
	if err != nil {
		t.Fatal(err)
	}
	definitions := make(map[string]string)
	var signature, text string
	_, err = pgx.ForEachRow(rows, []any{&signature, &text}, func() error {
		definitions[signature] = text
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return definitions
}

func TestMigrationsLeadToFunctions(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	for _, n := range []names{{prefix: "rheo_"}, {schema: `odd "schema`, prefix: "rheo_"}} {
		conn, err := pgx.Connect(t.Context(), testservers.Postgres(t).Database(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(context.WithoutCancel(t.Context())) })
		run := func(sql string) {
			t.Helper()
			if _, err := conn.Exec(t.Context(), sql); err != nil {
				t.Fatalf("%v in\n%s", err, sql)
			}
		}
		for _, m := range allMigrations() {
			run(n.fillMigration(m, m.install))
		}
		migrated := readDefinitions(t, conn)
		for signature := range migrated {
			run("ALTER ROUTINE " + signature + " SET application_name = 'no file has replaced this function'")
		}
		for _, f := range n.allFunctions() {
			run(f.sql)
		}
		replaced := readDefinitions(t, conn)
		for signature, text := range replaced {
			if text != migrated[signature] {
				t.Errorf("the migrations lead to\n%s\nbut sql/functions has\n%s", migrated[signature], text)
			}
		}
		if len(replaced) != len(n.allFunctions()) {
			t.Errorf("the database has %d functions, and sql/functions has %d files", len(replaced), len(n.allFunctions()))
		}
	}
}

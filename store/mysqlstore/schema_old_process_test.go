package mysqlstore_test

import (
	"archive/zip"
	"bufio"
	"bytes"
	"context"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/await"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mysqlstore"
)

// buildOldProcess compiles testdata/old_process.go with release 4bdfb174, which needs the git history.
func buildOldProcess(t *testing.T) (program string) {
	t.Helper()
	git := exec.CommandContext(t.Context(), "git", "-C", "../..", "archive", "--format=zip", "4bdfb174")
	git.Stderr = t.Output()
	archive, err := git.Output()
	noError(t, err)
	files, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	noError(t, err)
	release := t.TempDir()
	noError(t, os.CopyFS(release, files))
	source, err := filepath.Abs("testdata/old_process.go")
	noError(t, err)
	program = filepath.Join(release, "old_process")
	build := exec.CommandContext(t.Context(), "go", "build", "-trimpath", "-o", program, source)
	build.Dir = filepath.Join(release, "store", "mysqlstore")
	build.Env = append(build.Environ(), "GOWORK=off")
	build.Stderr = t.Output()
	noError(t, build.Run())
	return program
}

// Users are told to stop their processes first, but one that they overlook must lose nothing.
func TestOldProcessOutlivesTheMigration(t *testing.T) {
	tier.Long(t)
	program := buildOldProcess(t)
	t.Run("after a switch back", func(t *testing.T) { migrateBesideOldProcess(t, program, newDatabase(t)) })
	t.Run("without any switch", func(t *testing.T) {
		dsn := newDatabase(t)
		db := openPool(t, dsn+"?multiStatements=true")
		for name, script := range mysqlstore.Migrations(nil) { // without the column uses_rows, the old process uses only ledgers
			if name < "0012" {
				execSQL(t, db, script)
			}
		}
		migrateBesideOldProcess(t, program, dsn)
	})
}

func migrateBesideOldProcess(t *testing.T, program, dsn string) {
	t.Helper()
	db := openPool(t, dsn)
	execSQL(t, db, "CREATE TABLE effects (id SERIAL, of_group VARCHAR(20), of_key VARCHAR(20), n INT, by_old BOOLEAN)")
	old := exec.CommandContext(t.Context(), program, dsn)
	old.Stderr = t.Output()
	input, err := old.StdinPipe()
	noError(t, err)
	output, err := old.StdoutPipe()
	noError(t, err)
	noError(t, old.Start())
	reports := bufio.NewScanner(output)
	checkEqual(t, "the old process is busy", reports.Scan(), true)

	s := mysqlstore.New(db, nil)
	defer func() { noError(t, s.Close()) }()
	noError(t, s.EnsureSchema(t.Context()))
	_, err = fmt.Fprintln(input, "migrated")
	noError(t, err)
	checkEqual(t, "the old process has appended", reports.Scan(), true)

	bill := func(ctx context.Context, tx *sql.Tx, d *rheo.Delivery, n int) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO effects (of_group, of_key, n, by_old) VALUES (?, ?, ?, FALSE)", d.Group, d.Key, n)
		return err
	}
	handler := rheo.HandleJSON(rheo.InTx(rheo.NewTransactor(db, db.BeginTx, nil), bill))
	orders := rheo.New(s, nil).Stream("orders")
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error)
	groups := []string{"billing", "late"}
	for _, name := range groups {
		go func() { ended <- rheo.NewConsumer(orders.Group(name), handler, nil).Run(ctx) }()
	}
	await.Within(t, patience, "both groups have finished", func() bool {
		return queryValue[int](t, db, "SELECT SUM(unfinished) FROM rheo_lag") == 0
	})
	stop()
	for range groups {
		noError(t, <-ended)
	}
	noError(t, input.Close())
	noError(t, old.Wait())

	t.Logf("the old process has handled %d events", queryValue[int](t, db, "SELECT SUM(by_old) FROM effects"))
	checkEqual(t, "effects", queryValue[int](t, db, "SELECT COUNT(*) FROM effects"), 3000)
	checkEqual(t, "different effects", queryValue[int](t, db, "SELECT COUNT(DISTINCT of_group, n) FROM effects"), 3000)
	const overtaken = "SELECT COUNT(*) FROM (SELECT n, LAG(n) OVER (PARTITION BY of_group, of_key ORDER BY id) AS previous FROM effects) e " +
		"WHERE previous > n"
	checkEqual(t, "effects out of order", queryValue[int](t, db, overtaken), 0)

	said, err := exec.CommandContext(t.Context(), program, dsn).CombinedOutput()
	if err == nil || !strings.Contains(string(said), "a newer version wrote this") {
		t.Errorf("a restart of the old process returns %v, and prints: %s", err, said)
	}
}

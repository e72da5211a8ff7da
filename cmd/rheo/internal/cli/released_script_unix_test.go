//go:build unix

package cli

import (
	"context"
	"database/sql"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// TestReleasedData migrates with EnsureSchema, as rheo migrate does. Here only the printed script touches the schema.
func TestReleasedDataAfterThePrintedScript(t *testing.T) {
	tier.Ordinary(t)
	if *recordData != "" {
		t.Skip("the new release's data is still being written")
	}
	t.Parallel()
	// The oldest release's script has every migration, so the long tier has those between it and the recent ones.
	between := []string{"ecb0676", "29a07a42", "8ec93c85", "c76ed826", "4f3a7ce7", "e1662815", "daf73c01"}
	for _, name := range []string{"postgres", "mysql", "sqlite", "mongo"} {
		for _, dir := range value(filepath.Glob("testdata/released/*/" + name))(t) {
			release := filepath.Base(filepath.Dir(dir))
			t.Run(release+"/"+name, func(t *testing.T) {
				if slices.Contains(between, release) {
					tier.Long(t)
				}
				t.Parallel()
				d := dumpedStores[name](t)
				d.restore(dir)
				d.runPrinted(&shellOf{t: t, store: d.url})
				must(t, d.openAt(nil).(pinger).Ping(t.Context()))
				d.open = func() (rheo.Store, func() error) { return nil, func() error { return nil } }
				checkReleasedData(t, d, dir)
			})
		}
	}
}

// pinger checks the schema's version.
type pinger interface {
	Ping(ctx context.Context) error
}

// runPrintedSQL upgrades a database from the version that it has.
func runPrintedSQL(s *shellOf, db *sql.DB, versionTable string) {
	t := s.t
	t.Helper()
	var version string
	must(t, db.QueryRowContext(t.Context(), "SELECT max(version) FROM "+versionTable).Scan(&version))
	value(db.ExecContext(t.Context(), s.ok("migrate", "--print", "--after", version)))(t)
}

// runPrintedMongosh runs the two kinds of statements that the script has, because mongosh is not installed.
func runPrintedMongosh(s *shellOf, db *mongo.Database) {
	t := s.t
	t.Helper()
	decode := func(text string) (document bson.D) {
		must(t, bson.UnmarshalExtJSON([]byte(text), false, &document))
		return document
	}
	script := s.ok("migrate", "--print")
	indexes := regexp.MustCompile(`db.getCollection\("(\w+)"\).createIndex\((\{.*\}), \{name: "(\w+)", unique: (\w+)\}\);`)
	for _, match := range indexes.FindAllStringSubmatch(script, -1) {
		index := mongo.IndexModel{Keys: decode(match[2]), Options: options.Index().SetName(match[3]).SetUnique(match[4] == "true")}
		value(db.Collection(match[1]).Indexes().CreateOne(t.Context(), index))(t)
	}
	updates := regexp.MustCompile(`db.getCollection\("(\w+)"\).updateOne\((\{.*?\}), (\{.*\}), \{upsert: true\}\);`)
	for _, match := range updates.FindAllStringSubmatch(script, -1) {
		value(db.Collection(match[1]).UpdateOne(t.Context(), decode(match[2]), decode(match[3]), options.UpdateOne().SetUpsert(true)))(t)
	}
}

//go:build unix

package cli

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
)

// newMongo returns a shell with an empty MongoDB database. The prefix of the collections is x_.
func newMongo(t *testing.T) (*shellOf, *mongo.Database) {
	t.Helper()
	u, err := url.Parse(testservers.Mongo(t))
	if err != nil {
		t.Fatal(err)
	}
	client, err := mongo.Connect(options.Client().ApplyURI(u.String()))
	if err != nil {
		t.Fatal(err)
	}
	db := client.Database(fmt.Sprint("rheo_cli_", time.Now().UnixNano()))
	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		_ = db.Drop(ctx)
		_ = client.Disconnect(ctx)
	})
	query := u.Query()
	query.Set("rheo_prefix", "x_")
	u.Path, u.RawQuery = "/"+db.Name(), query.Encode()
	return &shellOf{t: t, store: u.String()}, db
}

func TestMongoCommands(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s, _ := newMongo(t)
	ok := func(words string, more ...string) string {
		t.Helper()
		return s.ok(append(strings.Fields(words), more...)...)
	}
	s.refused(exitFailed, "rheo migrate", "stream", "list")
	contains(t, ok("migrate --index payload"), "ready")
	ok("stream create orders --partitions 2")
	ok("group create orders billing --max-attempts 2")
	s.stdin = `{"no":"a","total":1}` + "\n" + `{"no":"b","total":9223372036854775807}` + "\n" + `{"no":"c","$x.y":0.10}` + "\n"
	ok("append orders --id no")
	contains(t, ok("lag orders billing --json"), `"unfinished":3`)
	contains(t, ok("query orders --json --where", "payload.total = 9223372036854775807"), `"id":"b"`)
	contains(t, ok("consume orders billing --limit 2"), `"payload"`)
	ok("consume orders billing --until-empty --json")
	contains(t, ok("lag orders billing --json"), `"lag":0`, `"unfinished":0`)
	contains(t, ok("replay orders billing --id c"), "1")
	ok("consume orders billing --limit 1 --exec", "exit 65")
	contains(t, ok("dead-letters orders billing --each --json"), `"id":"c"`, `"$x.y":0.10`)
	ok("redrive orders billing")
	contains(t, ok("group info orders billing --json"), `"dead_letters":0`, `"unfinished":1`)
	ok("group seek orders billing beginning --confirm")
	contains(t, ok("lag orders billing --json"), `"unfinished":3`)
}

// The script's updates must store what the command itself stores.
func TestPrintedMongoSchema(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s, db := newMongo(t)
	ctx := t.Context()
	scripted, printed := newMongo(t)
	runPrintedMongosh(scripted, printed)
	s.ok("migrate")
	var got, want []bson.D
	must(t, value(printed.Collection("x_schema").Find(ctx, bson.D{}))(t).All(ctx, &got))
	must(t, value(db.Collection("x_schema").Find(ctx, bson.D{}))(t).All(ctx, &want))
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("the script stores %v, want %v", got, want)
	}
}

func TestDoctorAndProveOnMongo(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	s, db := newMongo(t)
	s.ok("migrate")
	contains(t, s.ok("doctor"), "indexes are there", "None changes what Rheo stores", "It is up to date")

	if err := db.Collection("x_log").Indexes().DropOne(t.Context(), "ids"); err != nil {
		t.Fatal(err)
	}
	r := s.run("prove", "--only", "due", "--json")
	contains(t, r.stderr, "breaks 1 promise")
	contains(t, r.stdout, "no valid index on (stream, partition, ids)", `finds something","outcome":"held"`)
	sandbox := regexp.MustCompile(`rheo_prove_\w+`).FindString(r.stderr)
	names, err := db.ListCollectionNames(t.Context(), bson.D{})
	if left := strings.Join(names, " "); err != nil || strings.Contains(left, sandbox) || !strings.Contains(left, "x_log") {
		t.Errorf("collections after the proof in %s: %s, %v", sandbox, left, err)
	}
}

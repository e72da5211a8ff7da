package mongotest_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
)

func TestDoctorAndProve(t *testing.T) {
	t.Parallel()
	p, prefix := newProxy(t), newPrefix()
	database := connect(t, p, nil).Database(databaseFor(prefix))
	dropAfter(t, database, prefix)
	program, err := buildCLI()
	if err != nil {
		t.Fatal(err)
	}
	s := &shell{T: t, program: program, store: fmt.Sprintf("mongodb://%s/%s?directConnection=true&rheo_prefix=%s", p.address(), database.Name(), prefix)}
	s.says("", []string{"migrate"})
	s.says("", []string{"doctor"}, "indexes are there", "It is up to date")

	if err := database.Collection(prefix+"log").Indexes().DropOne(t.Context(), "ids"); err != nil {
		t.Fatal(err)
	}
	out, err := s.run("", "prove", "--only", "due", "--json")
	if !strings.Contains(fmt.Sprint(err), "breaks 1 promise") || !strings.Contains(out, "no valid index on (stream, partition, ids)") ||
		!strings.Contains(out, `finds something","outcome":"held"`) {
		t.Fatalf("%v\n%s", err, out)
	}
	sandbox := regexp.MustCompile(`rheo_prove_\w+`).FindString(err.Error())
	names, err := database.ListCollectionNames(t.Context(), bson.D{})
	if left := strings.Join(names, " "); err != nil || strings.Contains(left, sandbox) || !strings.Contains(left, prefix+"log") {
		t.Errorf("collections after the proof in %s: %s, %v", sandbox, left, err)
	}
}

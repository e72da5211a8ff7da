package mongostore_test

import (
	"errors"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/tests/profile"
	"github.com/rheo-go/rheo/internal/tests/testservers"
	"github.com/rheo-go/rheo/internal/tests/tier"
	"github.com/rheo-go/rheo/store/mongostore"
)

// The small tiers of Atlas allow 50 stages in a pipeline.
func TestProfileShortPipelines(t *testing.T) {
	tier.Ordinary(t)
	t.Parallel()
	client := connectTo(t, testservers.SingleMongo(t, "--setParameter", "internalPipelineLengthLimit=50").URL(), nil)
	s := mongostore.New(client.Database("shop"), nil)
	defer s.Close()
	if err := s.EnsureSchema(t.Context()); err != nil {
		t.Fatal(err)
	}
	profile.Run(t, s)

	for _, command := range []string{"aggregate", "update"} {
		const notSupported = 40324 // an unknown stage
		err := client.Database("admin").RunCommand(t.Context(), bson.D{
			{Key: "configureFailPoint", Value: "failCommand"},
			{Key: "mode", Value: bson.M{"times": 1}},
			{Key: "data", Value: bson.M{"failCommands": bson.A{command}, "errorCode": notSupported}},
		}).Err()
		if err != nil {
			t.Fatal(err)
		}
		lookAlike := mongostore.New(client.Database("other"), nil)
		err = errors.Join(lookAlike.EnsureSchema(t.Context()), lookAlike.Close())
		if !errors.Is(err, rheo.ErrRefused) || !strings.Contains(err.Error(), "lacks a MongoDB feature") {
			t.Errorf("if %s lacks an operator, EnsureSchema returns %v", command, err)
		}
	}
}

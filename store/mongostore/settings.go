package mongostore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/rheo-go/rheo/internal/storeparts"
)

// The store's collections may have been created with options that silently break a guarantee. A TTL index, for example,
// deletes events that a group still needs. This file detects such options and suggests a remedy.

// Advise returns a message, including the remedy, for each setting on the store's collections that can break Rheo's
// guarantees. A new installation refuses to run with these settings. Your read concern, write concern and read
// preference do not matter, because the store sets its own.
func (s *Store) Advise(ctx context.Context) ([]string, error) {
	ctx, err := s.mongo.begin(ctx)
	if err != nil {
		return nil, err
	}
	found, err := s.mongo.findBadSettings(ctx)
	return storeparts.Texts(found), err
}

// collectionSettings is one result of listCollections.
type collectionSettings struct {
	Name    string
	Type    string
	Options struct {
		Capped    bool
		Expires   *float64 `bson:"expireAfterSeconds"`
		Validator bson.M
		Collation struct{ Locale string }
	}
}

func (m *mongoStore) findBadSettings(ctx context.Context) ([]storeparts.BadSetting, error) {
	found, err := m.findBadCollections(ctx)
	// Don't probe the operators after a fatal finding, because the log might be a view, on which the probe cannot run.
	if err != nil || slices.ContainsFunc(found, func(s storeparts.BadSetting) bool { return !s.IsTolerated }) {
		return found, err
	}
	missing, err := m.findMissingOperators(ctx)
	return append(found, missing...), err
}

// findBadCollections checks for harmful options, which can only have been set outside Rheo. It reports nothing if the
// user may not list collections.
func (m *mongoStore) findBadCollections(ctx context.Context) (found []storeparts.BadSetting, err error) {
	var all []collectionSettings
	cursor, err := m.database.ListCollections(ctx, m.selectOwnCollections())
	if err == nil {
		err = cursor.All(ctx, &all)
	}
	if isUnauthorized(err) {
		return nil, nil
	}
	if err != nil {
		return nil, m.readError(ctx, err)
	}
	for i := range all {
		bad, err := m.checkCollection(ctx, &all[i])
		if err != nil {
			return nil, err
		}
		found = append(found, bad...)
	}
	return found, nil
}

func (m *mongoStore) checkCollection(ctx context.Context, c *collectionSettings) (found []storeparts.BadSetting, err error) {
	add := func(isBad, isTolerated bool, text string) {
		if isBad {
			found = append(found, storeparts.BadSetting{Text: fmt.Sprintf("The collection %q %s", c.Name, text), IsTolerated: isTolerated})
		}
	}
	if c.Type != "collection" {
		add(true, false, "is a "+c.Type+", which cannot have Rheo's indexes; drop it, or choose another prefix")
		return found, nil
	}
	indexes, err := m.listIndexes(ctx, c.Name)
	o := &c.Options
	expires := o.Expires != nil || slices.ContainsFunc(indexes, func(i mongo.IndexSpecification) bool { return i.ExpireAfterSeconds != nil })
	add(o.Collation.Locale != "", false, "has a default collation, so different keys and IDs can count as equal; create it again without one")
	add(o.Capped, false, "is capped, so MongoDB removes what Rheo still needs; create it again without a cap")
	add(expires, false, "has expireAfterSeconds, so MongoDB may remove what Rheo still needs; drop the TTL index, and give the stream a MaxAge")
	add(len(o.Validator) > 0, true, "has a validator, which may reject Rheo's writes; remove it with collMod")
	return found, err
}

func (m *mongoStore) hasStreams(ctx context.Context) (bool, error) {
	err := m.collections.streams.FindOne(ctx, bson.D{}).Err()
	if errors.Is(err, mongo.ErrNoDocuments) {
		return false, nil
	}
	return err == nil, m.readError(ctx, err)
}

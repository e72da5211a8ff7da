// Package boltstore is an example of a store of your own. It keeps events in a bucket of your bbolt database.
package boltstore

import (
	"context"
	"time"

	"go.etcd.io/bbolt"

	"github.com/rheo-go/rheo/store/kvstore"
)

// New returns a store that uses the bucket "rheo" of db. Outside of tests, pass time.Now.
func New(db *bbolt.DB, now func() time.Time) *kvstore.Store {
	return kvstore.New(database{db, now}, &kvstore.Options{Durable: true})
}

var bucketName = []byte("rheo")

// database implements kvstore.DB. Only one transaction of bbolt writes at a time, so they are serializable.
type database struct {
	db  *bbolt.DB
	now func() time.Time
}

func (d database) View(_ context.Context, run func(kvstore.Tx) error) error {
	return d.db.View(func(tx *bbolt.Tx) error {
		return run(transaction{tx.Bucket(bucketName), d.now()})
	})
}

func (d database) Update(_ context.Context, run func(kvstore.Tx) error) error {
	return d.db.Update(func(tx *bbolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(bucketName)
		if err != nil {
			return err
		}
		return run(transaction{bucket, d.now()})
	})
}

// transaction implements kvstore.Tx.
type transaction struct {
	bucket *bbolt.Bucket // nil in a View before the first Update
	now    time.Time
}

func (t transaction) Now() (time.Time, error) { return t.now, nil }

func (t transaction) Put(key string, value []byte) error { return t.bucket.Put([]byte(key), value) }

func (t transaction) Delete(key string) error { return t.bucket.Delete([]byte(key)) }

func (t transaction) Get(key string) ([]byte, error) {
	if t.bucket == nil {
		return nil, nil
	}
	return t.bucket.Get([]byte(key)), nil
}

func (t transaction) Scan(from, to string, limit int) ([]kvstore.Entry, error) {
	if t.bucket == nil {
		return nil, nil
	}
	var entries []kvstore.Entry
	cursor := t.bucket.Cursor()
	key, value := cursor.Seek([]byte(from))
	for key != nil && string(key) < to && len(entries) < limit {
		entries = append(entries, kvstore.Entry{Key: string(key), Value: value})
		key, value = cursor.Next()
	}
	return entries, nil
}

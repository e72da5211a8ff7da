package rheo_test

import (
	"context"
	"fmt"
	"log"

	"github.com/rheo-go/rheo"
)

// The handler of a new type also gets the events of the old one.
func ExampleNewType() {
	type PriceV1 struct{ Euros int }
	type Price struct{ Cents int }
	pricedV1 := rheo.NewType[PriceV1]("product.priced")
	priced := rheo.NewType[Price]("product.priced.v2", rheo.Upgrade(pricedV1, func(old PriceV1) (Price, error) {
		return Price{Cents: 100 * old.Euros}, nil
	}))

	ctx, stop := context.WithCancel(context.Background())
	catalog := groupWith(ctx, pricedV1.New("tea", PriceV1{Euros: 3}))
	handler := rheo.Route(priced.Handle(func(_ context.Context, d *rheo.Delivery, price Price) error {
		fmt.Println(d.Key, price.Cents)
		stop()
		return nil
	}))
	if err := rheo.NewConsumer(catalog, handler, nil).Run(ctx); err != nil {
		log.Fatal(err)
	}
	// Output: tea 300
}

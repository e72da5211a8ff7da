package main

import "github.com/rheo-go/rheo"

type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Total    int    `json:"total"`
}

type Refund struct {
	OrderID string `json:"order_id"`
}

var (
	Placed   = rheo.NewType[Order]("order.placed")
	Refunded = rheo.NewType[Refund]("order.refunded")
)

// The schema registry client and the serde of franz-go against the registry at the given URL.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/twmb/franz-go/pkg/sr"
)

var ctx = context.Background()

func main() {
	client := must(sr.NewClient(sr.URLs(os.Args[1])))
	expect("schema types", len(must(client.SupportedTypes(ctx))), 3)
	evolve(client, sr.TypeAvro, `"int"`, `"long"`, `"string"`)
	evolve(client, sr.TypeJSON, `{"type":"integer"}`, `{"type":"number"}`, `{"type":"string"}`)
	proto := func(of string) string { return `syntax = "proto3"; message M { ` + of + ` a = 1; }` }
	evolve(client, sr.TypeProtobuf, proto("int32"), proto("int64"), proto("string"))
	serde(client)
	settings(client)
}

func evolve(client *sr.Client, kind sr.SchemaType, first, wider, other string) {
	subject := "shop/" + kind.String()
	schema := func(text string) sr.Schema { return sr.Schema{Schema: text, Type: kind} }
	one := must(client.CreateSchema(ctx, subject, schema(first)))
	expect("the second version", must(client.CreateSchema(ctx, subject, schema(wider))).Version, 2)
	expect("the id of a lookup", must(client.LookupSchema(ctx, subject, schema(first))).ID, one.ID)
	expect("the type by id", must(client.SchemaByID(ctx, one.ID)).Type, kind)
	expect("compatible", must(client.CheckCompatibility(ctx, subject, -1, schema(other))).Is, false)
	_, err := client.CreateSchema(ctx, subject, schema(other))
	expect("the refusal", errorCode(err), 40901)
	expect("soft-deleted versions", len(must(client.DeleteSubject(ctx, subject, sr.SoftDelete))), 2)
	must(client.DeleteSubject(ctx, subject, sr.HardDelete))
	_, err = client.SchemaByID(ctx, one.ID)
	expect("a deleted id", errorCode(err), 40403)
}

func serde(client *sr.Client) {
	type order struct{ ID int }
	must(client.CreateSchema(ctx, "id", sr.Schema{Schema: `{"type":"integer"}`, Type: sr.TypeJSON}))
	references := []sr.SchemaReference{{Name: "id.json", Subject: "id", Version: 1}}
	text := `{"properties":{"ID":{"$ref":"id.json"}}}`
	created := must(client.CreateSchema(ctx, "order", sr.Schema{Schema: text, Type: sr.TypeJSON, References: references}))
	expect("the referrer", must(client.SchemaReferences(ctx, "id", 1))[0].Subject, "order")

	var serde sr.Serde
	serde.Register(created.ID, order{}, sr.EncodeFn(json.Marshal), sr.DecodeFn(json.Unmarshal))
	frame := must(serde.Encode(order{7}))
	id, _, err := serde.DecodeID(frame)
	expect("the frame's schema", must(client.SchemaTextByID(ctx, must(id, err))), text)
	expect("the value", *must(serde.DecodeNew(frame)).(*order), order{7})
}

func settings(client *sr.Client) {
	expect("set level", client.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "order")[0].Err, nil)
	expect("the level", client.Compatibility(ctx, "order")[0].Level, sr.CompatFull)
	expect("set mode", client.SetMode(ctx, sr.ModeImport, "old")[0].Err, nil)
	imported := must(client.CreateSchemaWithIDAndVersion(ctx, "old", sr.Schema{Schema: `"bytes"`}, 500, 9))
	expect("the imported id and version", [2]int{imported.ID, imported.Version}, [2]int{500, 9})
}

func errorCode(err error) int {
	var refusal *sr.ResponseError
	if !errors.As(err, &refusal) {
		log.Fatalf("expected a refusal, got %v", err)
	}
	return refusal.ErrorCode
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

func expect[T comparable](what string, came, expected T) {
	if came != expected {
		log.Fatalf("%s: expected %v, got %v", what, expected, came)
	}
}

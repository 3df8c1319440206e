package sdk

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/pegasuskv/pegasus/core/client"
)

// tracing returns an observer that makes a span of each call, with an event for each attempt.
func tracing(tracer trace.Tracer) client.Observer {
	return client.Observer{
		Call: func(ctx context.Context, call client.Call) (context.Context, func(error)) {
			ctx, span := tracer.Start(ctx, call.Op, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
				attribute.String("db.system.name", "pegasus"),
				attribute.String("db.operation.name", call.Op),
				attribute.String("db.collection.name", call.Table)))
			return ctx, func(err error) {
				if isFailure(err) {
					span.SetStatus(codes.Error, err.Error())
				}
				span.End()
			}
		},
		Attempt: func(ctx context.Context, a client.Attempt) {
			trace.SpanFromContext(ctx).AddEvent("attempt", trace.WithTimestamp(a.Began), trace.WithAttributes(
				attribute.String("error.type", string(a.Code)),
				attribute.String("network.peer.address", a.Addr),
				attribute.Int("pegasus.partition", int(a.Partition))))
		},
	}
}

func Example_openTelemetry() {
	spans := tracetest.NewSpanRecorder()
	useWith(tracing(sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans)).Tracer("shop")))
	for _, span := range spans.Ended() {
		var attempts []string
		for _, event := range span.Events() {
			attempts = append(attempts, event.Attributes[0].Value.AsString())
		}
		fmt.Printf("%s %v %q\n", span.Name(), span.Status().Code, attempts)
	}
	// Output:
	// open_table Unset []
	// set Unset ["ERR_BUSY" ""]
	// get Unset [""]
	// incr Error [""]
	// list_nodes Unset [""]
}

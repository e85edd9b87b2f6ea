// collector is an OTLP/gRPC receiver for tests. It prints its address, then one line per span.
package main

import (
	"context"
	"fmt"
	"log"
	"net"

	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
)

type printer struct {
	otlp.UnimplementedTraceServiceServer
}

func (printer) Export(_ context.Context, request *otlp.ExportTraceServiceRequest) (*otlp.ExportTraceServiceResponse, error) {
	for _, resource := range request.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			for _, span := range scope.Spans {
				line := fmt.Sprintf("%s trace=%x", span.Name, span.TraceId)
				for _, attribute := range span.Attributes {
					line += fmt.Sprintf(" %s=%s", attribute.Key, attribute.Value.GetStringValue())
				}
				fmt.Println(line)
			}
		}
	}
	return &otlp.ExportTraceServiceResponse{}, nil
}

func main() {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(listener.Addr())
	server := grpc.NewServer()
	otlp.RegisterTraceServiceServer(server, printer{})
	log.Fatal(server.Serve(listener))
}

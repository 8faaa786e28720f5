package access

import "github.com/catga/catga-go/internal/wire"

// ForeignStream returns the subjects to which a node must publish in order to read a foreign stream through one consumer,
// to measure its lag and to rewind it.
func ForeignStream(stream, consumer string) []string {
	name := stream + "." + consumer
	return append(apiSubjects(stream, wire.Get),
		"$JS.API.CONSUMER.CREATE."+name, "$JS.API.CONSUMER.CREATE."+name+".>", "$JS.API.CONSUMER.INFO."+name,
		"$JS.API.CONSUMER.RESET."+name, "$JS.API.CONSUMER.DELETE."+name, "$JS.API.CONSUMER.MSG.NEXT."+name,
		StepDown(stream, consumer), ackV2Pattern(stream, consumer), "$JS.ACK."+name+".>")
}

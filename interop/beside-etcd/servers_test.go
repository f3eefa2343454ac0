// Package beside makes the same calls to Pontoon and to a real etcd, and compares the answers.
package beside

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// patience ends a wait for a server, long enough for a busy machine.
const patience = time.Minute

// object is a message as JSON: an answer, or a refusal with its code and text.
type object = map[string]any

// call names a method in gRPC and in the gateway.
type call struct{ method, path string }

// door is a way to a server. The stream that it opens ends with nil; a single reply is a stream too.
type door interface {
	open(ctx context.Context, c call, request proto.Message) (next func() object)
	address() string
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func ask(d door, c call, request proto.Message) object {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	return d.open(ctx, c, request)()
}

// throughBothDoors runs a test over gRPC and over the gateway, each time with new servers.
func throughBothDoors(t *testing.T, test func(t *testing.T, etcd, pontoon door)) {
	t.Run("grpc", func(t *testing.T) { test(t, dial(t, startEtcd(t)), dial(t, startPontoon(t))) })
	t.Run("gateway", func(t *testing.T) { test(t, gateway(startEtcd(t)), gateway(startPontoon(t))) })
}

func launch(t *testing.T, command *exec.Cmd) {
	// The server ends with the tests, however these end.
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Kill()
		_ = command.Wait()
	})
}

func until(t *testing.T, what string, holds func() bool) {
	t.Helper()
	looks := time.NewTicker(10 * time.Millisecond)
	defer looks.Stop()
	for began := time.Now(); !holds(); <-looks.C {
		if time.Since(began) > patience {
			t.Fatalf("%s: not within %s", what, patience)
		}
	}
}

func freeAddress() string {
	port := must(net.Listen("tcp", "127.0.0.1:0"))
	defer port.Close()
	return port.Addr().String()
}

// startEtcd runs the release that go.mod names.
func startEtcd(t *testing.T) string { return startEtcdOn(t, t.TempDir()) }

func startEtcdOn(t *testing.T, folder string) string {
	program := must(exec.Command("go", "tool", "-n", "go.etcd.io/etcd/server/v3").Output())
	address, peer := freeAddress(), "http://"+freeAddress()
	launch(t, exec.Command(strings.TrimSpace(string(program)), "--data-dir", folder,
		"--listen-client-urls", "http://"+address, "--advertise-client-urls", "http://"+address,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", "default="+peer, "--unsafe-no-fsync"))
	until(t, "etcd serves", func() bool { return gateway(address).send("GET", "/readyz", "") == "200 ok\n" })
	return address
}

// startPontoon runs a node, or PONTOON_NODES of them, and returns the address of the last.
func startPontoon(t *testing.T) string {
	arguments := []string{"start"}
	if nodes := os.Getenv("PONTOON_NODES"); nodes != "" {
		arguments = []string{"dev", "--nodes", nodes}
	}
	arguments = append(arguments, "--listen", "127.0.0.1:0", "--data-dir", t.TempDir()+"/data")
	command := exec.Command(os.Getenv("PONTOON"), arguments...)
	out := must(command.StdoutPipe())
	launch(t, command)
	line := must(bufio.NewReader(out).ReadString('\n'))
	for _, field := range strings.Fields(line) {
		if list, isIt := strings.CutPrefix(field, "listen="); isIt {
			return list[strings.LastIndex(list, ",")+1:]
		}
	}
	t.Fatalf("no ready line but %q", line)
	return ""
}

func describe(c call) protoreflect.MethodDescriptor {
	name := protoreflect.FullName(strings.ReplaceAll(c.method, "/", "."))
	return must(protoregistry.GlobalFiles.FindDescriptorByName(name)).(protoreflect.MethodDescriptor)
}

type channel struct{ *grpc.ClientConn }

func dial(t *testing.T, address string) channel {
	connection := must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))
	t.Cleanup(func() { _ = connection.Close() })
	return channel{connection}
}

func (d channel) address() string { return d.Target() }

func (d channel) open(ctx context.Context, c call, request proto.Message) func() object {
	stream := must(d.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, "/"+c.method))
	// A failure to send is the failure of the call, which the first reply tells.
	_ = stream.SendMsg(request)
	_ = stream.CloseSend()
	return func() (answer object) {
		reply := dynamicpb.NewMessage(describe(c).Output())
		switch err := stream.RecvMsg(reply); {
		case err == io.EOF:
			return nil
		case err != nil:
			return object{"code": float64(status.Code(err)), "message": status.Convert(err).Message()}
		}
		_ = json.Unmarshal(must(protojson.MarshalOptions{UseProtoNames: true}.Marshal(reply)), &answer)
		return answer
	}
}

type gateway string

func (d gateway) address() string { return string(d) }

func (d gateway) open(ctx context.Context, c call, request proto.Message) func() object {
	// The request's size chooses among the spellings, so both servers get the same.
	size := proto.Size(request)
	spelling := protojson.MarshalOptions{
		UseProtoNames: size&1 == 0, UseEnumNumbers: size&2 == 0, EmitUnpopulated: size&4 == 0, Multiline: size&8 == 0,
	}
	body := bytes.NewReader(must(spelling.Marshal(request)))
	post := must(http.NewRequestWithContext(ctx, "POST", "http://"+string(d)+"/v3/"+c.path, body))
	if sent, _ := metadata.FromOutgoingContext(ctx); sent["token"] != nil {
		post.Header["Authorization"] = sent["token"]
	}
	var replies *json.Decoder
	response, err := (*http.Response)(nil), error(nil)
	// The head comes only with the first reply.
	begun := make(chan struct{})
	go func() {
		defer close(begun)
		if response, err = http.DefaultClient.Do(post); err == nil {
			replies = json.NewDecoder(response.Body)
			context.AfterFunc(ctx, func() { _ = response.Body.Close() })
		}
	}()
	return func() (answer object) {
		if <-begun; err != nil || replies.Decode(&answer) != nil {
			return nil
		}
		if response.StatusCode != http.StatusOK {
			answer["status"] = response.StatusCode
		}
		if result, isStream := answer["result"].(object); isStream {
			return result
		}
		return answer
	}
}

// send returns the status of the answer, and its body.
func (d gateway) send(method, path, body string) string {
	request := must(http.NewRequest(method, "http://"+string(d)+path, strings.NewReader(body)))
	response, err := (&http.Client{Timeout: patience}).Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	return fmt.Sprintf("%d %s", response.StatusCode, must(io.ReadAll(response.Body)))
}

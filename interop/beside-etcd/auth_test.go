package beside

import (
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

var (
	authEnable   = call{"etcdserverpb.Auth/AuthEnable", "auth/enable"}
	authDisable  = call{"etcdserverpb.Auth/AuthDisable", "auth/disable"}
	authStatus   = call{"etcdserverpb.Auth/AuthStatus", "auth/status"}
	authenticate = call{"etcdserverpb.Auth/Authenticate", "auth/authenticate"}
	userAdd      = call{"etcdserverpb.Auth/UserAdd", "auth/user/add"}
	userGet      = call{"etcdserverpb.Auth/UserGet", "auth/user/get"}
	userList     = call{"etcdserverpb.Auth/UserList", "auth/user/list"}
	userDelete   = call{"etcdserverpb.Auth/UserDelete", "auth/user/delete"}
	userPassword = call{"etcdserverpb.Auth/UserChangePassword", "auth/user/changepw"}
	userGrant    = call{"etcdserverpb.Auth/UserGrantRole", "auth/user/grant"}
	userRevoke   = call{"etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke"}
	roleAdd      = call{"etcdserverpb.Auth/RoleAdd", "auth/role/add"}
	roleGet      = call{"etcdserverpb.Auth/RoleGet", "auth/role/get"}
	roleList     = call{"etcdserverpb.Auth/RoleList", "auth/role/list"}
	roleDelete   = call{"etcdserverpb.Auth/RoleDelete", "auth/role/delete"}
	roleGrant    = call{"etcdserverpb.Auth/RoleGrantPermission", "auth/role/grant"}
	roleRevoke   = call{"etcdserverpb.Auth/RoleRevokePermission", "auth/role/revoke"}
	memberStatus = call{"etcdserverpb.Maintenance/Status", "maintenance/status"}
	alarm        = call{"etcdserverpb.Maintenance/Alarm", "maintenance/alarm"}
	hashKV       = call{"etcdserverpb.Maintenance/HashKV", "maintenance/hashkv"}
	defragment   = call{"etcdserverpb.Maintenance/Defragment", "maintenance/defragment"}
	snapshot     = call{"etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot"}
)

// bearer is a door that sends a token with each call, unless the token is empty.
type bearer struct {
	door
	token string
}

func (d bearer) open(ctx context.Context, c call, request proto.Message) func() object {
	if d.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "token", d.token)
	}
	return d.door.open(ctx, c, request)
}

func (d *dice) user() string { return pick(d, "ann", "ann", "bob", "bob", "eve", "root", "") }
func (d *dice) role() string { return pick(d, "red", "red", "blue", "blue", "green", "root", "") }

func (d *dice) password() string {
	return pick(d, "one", "one", "two", "two", "pässword", "", strings.Repeat("x", 72), strings.Repeat("x", 73))
}

// permission has a range that touches, overlaps or misses the other ranges, or that is no range.
func (d *dice) permission() *authpb.Permission {
	keys := pick(d, [][2]string{
		{"a", ""}, {"a", "a0"}, {"a", "b"}, {"a/", "a0"}, {"a0", "c"}, {"b", ""}, {"b", "z"}, {"b\x00", "d"}, {"c", "\x00"},
		{"\x00", "\x00"}, {"name-", "name."}, {"name-1/", "name-10"}, {"", "c"}, {"c", "a"}, {"c", "c"},
	}...)
	kind := authpb.Permission_Type(min(2, d.IntN(4)))
	return &authpb.Permission{PermType: kind, Key: []byte(keys[0]), RangeEnd: []byte(keys[1])}
}

// management is a call of the Auth service. Root's password stays, so that no seed locks itself out.
func (d *dice) management() (call, proto.Message) {
	user, role, permission, password := d.user(), d.role(), d.permission(), d.password()
	if user == "root" {
		password = "secret"
	}
	switch n := d.IntN(100); {
	case n < 6:
		options := &authpb.UserAddOptions{NoPassword: user != "root" && d.oneIn(3)}
		return userAdd, &pb.AuthUserAddRequest{Name: user, Password: password, Options: sometimes(d, 2, options)}
	case n < 8:
		return userDelete, &pb.AuthUserDeleteRequest{Name: user}
	case n < 11:
		return userPassword, &pb.AuthUserChangePasswordRequest{Name: user, Password: password}
	case n < 21:
		return userGrant, &pb.AuthUserGrantRoleRequest{User: user, Role: role}
	case n < 28:
		return userRevoke, &pb.AuthUserRevokeRoleRequest{Name: user, Role: role}
	case n < 35:
		return userGet, &pb.AuthUserGetRequest{Name: user}
	case n < 38:
		return userList, &pb.AuthUserListRequest{}
	case n < 43:
		return roleAdd, &pb.AuthRoleAddRequest{Name: role}
	case n < 46:
		return roleDelete, &pb.AuthRoleDeleteRequest{Role: role}
	case n < 66:
		return roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: role, Perm: permission}
	case n < 67:
		return roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: role}
	case n < 77:
		return roleRevoke, &pb.AuthRoleRevokePermissionRequest{Role: role, Key: permission.Key, RangeEnd: permission.RangeEnd}
	case n < 85:
		return roleGet, &pb.AuthRoleGetRequest{Role: role}
	case n < 88:
		return roleList, &pb.AuthRoleListRequest{}
	case n < 89:
		return authDisable, &pb.AuthDisableRequest{}
	case n < 95:
		return authEnable, &pb.AuthEnableRequest{}
	}
	return authStatus, &pb.AuthStatusRequest{}
}

func (d *dice) maintenance() (call, proto.Message) {
	switch d.IntN(5) {
	case 0:
		return memberStatus, &pb.StatusRequest{}
	case 1:
		return alarm, &pb.AlarmRequest{Action: pick(d, pb.AlarmRequest_GET, pb.AlarmRequest_DEACTIVATE)}
	case 2:
		return hashKV, &pb.HashKVRequest{}
	case 3:
		return defragment, &pb.DefragmentRequest{}
	}
	return snapshot, &pb.SnapshotRequest{}
}

// twins are both servers, with the tokens that each gave to the users.
type twins struct {
	*testing.T
	*dice
	etcd, pontoon door
	seed          uint64
	tokens        map[string][2]string
	passwords     map[string]string
	// outcomes counts etcd's answers by the text of their refusal.
	outcomes map[string]int
	// excused counts the answers that differ in a known way.
	excused int
}

// as makes a call to both servers, compares the answers, and returns the text of etcd's refusal.
func (s *twins) as(user string, c call, request proto.Message) string {
	// Among permissions with one key, etcd replaces only the first and keeps duplicates of the others.
	if again, is := request.(*pb.AuthRoleGrantPermissionRequest); is && len(again.Perm.GetKey()) == 1 {
		s.as(user, roleRevoke, &pb.AuthRoleRevokePermissionRequest{
			Role: again.Name, Key: again.Perm.Key, RangeEnd: again.Perm.RangeEnd,
		})
	}
	tokens := s.tokens[user]
	wanted, got := ask(bearer{s.etcd, tokens[0]}, c, request), ask(bearer{s.pontoon, tokens[1]}, c, request)
	s.revision = max(s.revision, revisionOf(wanted))
	refusal, _ := failureOf(wanted)["message"].(string)
	s.outcomes[refusal]++
	if refusal == "" {
		s.remember(request, wanted, got)
	}
	if isExcused(c, request, refusal, fmt.Sprint(failureOf(got)["message"])) {
		s.excused++
	} else if wanted, got := shared(c, request, wanted), shared(c, request, got); wanted != got {
		s.Errorf("seed %d, as %q: %s %v\netcd:    %s\nPontoon: %s", s.seed, user, c.path, request, wanted, got)
	}
	if revisionOf(wanted) != 0 && revisionOf(got) != 0 && revisionOf(wanted) != revisionOf(got) && s.Failed() {
		s.FailNow()
	}
	return refusal
}

var (
	ofTheForm   = regexp.MustCompile(`is provided$|key is not provided$|must be provided$|duplicate key|72 bytes$`)
	ofTheCaller = regexp.MustCompile(`permission denied$|invalid auth token$|user name is empty$`)
)

// isExcused knows four differences. Pontoon refuses a caller before it looks at the request's form, and
// etcd afterwards. So etcd answers a stranger's transaction that names no key. AuthStatus needs no login
// in either, but etcd refuses a token that has ended. Status needs a login since etcd 3.6, and Pontoon
// reports 3.5.
func isExcused(c call, request proto.Message, etcds, pontoons string) bool {
	if c == memberStatus && ofTheCaller.MatchString(etcds) {
		return pontoons == fmt.Sprint(nil)
	}
	if c == kvTxn && etcds == "" && !strings.Contains(fmt.Sprint(request), "key:") {
		return strings.HasSuffix(pontoons, "user name is empty")
	}
	return ofTheForm.MatchString(etcds) && ofTheCaller.MatchString(pontoons) ||
		c == authStatus && strings.HasSuffix(etcds, "invalid auth token")
}

// straighten turns each range whose end is not above its key into a single key. Such a range holds no key,
// and the servers admit different users to it.
func straighten(message protoreflect.Message) {
	fields := message.Descriptor().Fields()
	if key, end := fields.ByName("key"), fields.ByName("range_end"); key != nil && end != nil {
		if to := string(message.Get(end).Bytes()); to != "\x00" && to <= string(message.Get(key).Bytes()) {
			message.Clear(end)
		}
	}
	message.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		if field.Message() != nil && field.IsList() {
			for i := range value.List().Len() {
				straighten(value.List().Get(i).Message())
			}
		} else if field.Message() != nil {
			straighten(value.Message())
		}
		return true
	})
}

// failureOf is the refusal within an answer. The gateway wraps the refusal of a stream.
func failureOf(answer object) object {
	if inner, isStream := answer["error"].(object); isStream {
		return inner
	}
	return answer
}

func (s *twins) remember(request proto.Message, wanted, got object) {
	switch request := request.(type) {
	case *pb.AuthUserAddRequest:
		s.passwords[request.Name] = request.Password
	case *pb.AuthUserChangePasswordRequest:
		s.passwords[request.Name] = request.Password
	case *pb.AuthUserDeleteRequest:
		delete(s.passwords, request.Name)
	case *pb.AuthenticateRequest:
		s.tokens[request.Name] = [2]string{fmt.Sprint(wanted["token"]), fmt.Sprint(got["token"])}
	}
}

// shared is an answer without what is each server's own.
func shared(c call, request proto.Message, answer object) string {
	failure := failureOf(answer)
	// Pontoon's gateway adds the fields of etcd 3.5 to the refusal of a stream.
	drop(failure, "grpc_code", "http_code", "http_status")
	switch reason, _ := answer["cancel_reason"].(string); {
	case strings.Contains(c.method, "Maintenance") && failure["code"] == nil:
		return "admitted"
	// A watch without a valid login fails as a stream in Pontoon, and is cancelled in etcd.
	case c == watch && failure["code"] != nil && failure["code"] != float64(codes.PermissionDenied):
		return fmt.Sprintf("rpc error: code = %s desc = %s", codes.Code(failure["code"].(float64)), failure["message"])
	case c == watch && strings.HasPrefix(reason, "rpc error") && !strings.Contains(reason, "PermissionDenied"):
		return reason
	case answer["token"] != nil:
		answer["token"] = "given"
	// With keys_only, etcd 3.7 leaves out leases as well as values.
	case strings.Contains(fmt.Sprint(request), "keys_only"):
		drop(answer, "lease")
	}
	return essence(answer)
}

func (s *twins) login(user string) {
	s.as("nobody", authenticate, &pb.AuthenticateRequest{Name: user, Password: s.passwords[user]})
}

// begin switches logins on, with root and two users who have a role, whatever the last seed left.
func (s *twins) begin() {
	s.login("root")
	s.as("root", userAdd, &pb.AuthUserAddRequest{Name: "root", Password: "secret"})
	s.as("root", userGrant, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	for _, pair := range [][2]string{{"ann", "red"}, {"bob", "blue"}} {
		s.as("root", userAdd, &pb.AuthUserAddRequest{Name: pair[0], Password: "one"})
		s.as("root", roleAdd, &pb.AuthRoleAddRequest{Name: pair[1]})
		s.as("root", userGrant, &pb.AuthUserGrantRoleRequest{User: pair[0], Role: pair[1]})
		s.as("root", userRevoke, &pb.AuthUserRevokeRoleRequest{Name: pair[0], Role: "root"})
		for range 4 {
			s.as("root", roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: pair[1], Perm: s.permission()})
		}
	}
	if refusal := s.as("root", authEnable, &pb.AuthEnableRequest{}); refusal != "" {
		s.Fatalf("seed %d: logins stay off: %s", s.seed, refusal)
	}
}

func (s *twins) step() {
	user := pick(s.dice, "ann", "ann", "ann", "ann", "bob", "bob", "bob", "eve", "root", "root", "nobody", "forger")
	c, request := s.request()
	switch n := s.IntN(200); {
	case n < 60:
		c, request = s.management()
		user = pick(s.dice, "root", "root", user)
	case n < 70:
		create := &pb.WatchCreateRequest{Key: s.key(), RangeEnd: s.end()}
		c, request = watch, &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
	case n < 78:
		c, request = s.maintenance()
	case n < 79:
		c, request = authenticate, &pb.AuthenticateRequest{Name: s.user(), Password: s.password()}
	}
	if !strings.Contains(c.method, "Auth") {
		straighten(request.ProtoReflect())
	}
	refusal := s.as(user, c, request)
	// A wrong password makes Pontoon wait, and a user may have no password, so most users log in late.
	_, known := s.passwords[user]
	if known && (strings.HasSuffix(refusal, "invalid auth token") || strings.HasSuffix(refusal, "user name is empty")) {
		if user == "root" || s.oneIn(4) {
			s.login(user)
		}
	}
}

// SEED is the first seed, and SEEDS their number. Each seed begins with the users that the last left.
func TestSeededAuthCallsGetEqualAnswers(t *testing.T) {
	throughBothDoors(t, func(t *testing.T, etcd, pontoon door) {
		s := &twins{
			T: t, dice: &dice{revision: 1}, etcd: etcd, pontoon: pontoon, passwords: map[string]string{},
			tokens: map[string][2]string{"forger": {"forged", "forged"}}, outcomes: map[string]int{},
		}
		first := variable("SEED", 1)
		for s.seed = first; s.seed < first+variable("SEEDS", 2); s.seed++ {
			s.Rand = rand.New(rand.NewPCG(s.seed, 0))
			s.begin()
			for range 400 {
				s.step()
			}
			s.as("nobody", authStatus, &pb.AuthStatusRequest{})
		}
		calls, denied := 0, s.outcomes["etcdserver: permission denied"]
		for _, count := range s.outcomes {
			calls += count
		}
		t.Logf("%d calls: %d answered, %d denied, %d excused; %d kinds of refusal",
			calls, s.outcomes[""], denied, s.excused, len(s.outcomes)-1)
		if s.outcomes[""]*5 < calls || denied == 0 {
			t.Fatalf("the calls are too uniform: %v", s.outcomes)
		}
	})
}

func succeed(t *testing.T, d door, c call, request proto.Message) object {
	t.Helper()
	answer := ask(d, c, request)
	if answer == nil || answer["code"] != nil {
		t.Fatalf("%s %v: %v", c.path, request, answer)
	}
	return answer
}

func loggedIn(t *testing.T, d door, user, password string) door {
	t.Helper()
	return bearer{d, succeed(t, d, authenticate, &pb.AuthenticateRequest{Name: user, Password: password})["token"].(string)}
}

// save writes a server's snapshot into a file.
func save(t *testing.T, d door, file string) {
	var whole []byte
	next := d.open(t.Context(), snapshot, &pb.SnapshotRequest{})
	for piece := next(); piece != nil; piece = next() {
		if piece["code"] != nil {
			t.Fatal(piece)
		}
		whole = append(whole, must(base64.StdEncoding.DecodeString(piece["blob"].(string)))...)
	}
	if err := os.WriteFile(file, whole, 0o600); err != nil {
		t.Fatal(err)
	}
}

// addAnn adds root, and a user that may read the prefix "a/", and switches logins on.
func addAnn(t *testing.T, d door) {
	succeed(t, d, kvPut, &pb.PutRequest{Key: []byte("a/1"), Value: []byte("1")})
	succeed(t, d, userAdd, &pb.AuthUserAddRequest{Name: "root", Password: "secret"})
	succeed(t, d, userGrant, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})
	succeed(t, d, userAdd, &pb.AuthUserAddRequest{Name: "ann", Password: "pässword"})
	succeed(t, d, roleAdd, &pb.AuthRoleAddRequest{Name: "red"})
	reading := &authpb.Permission{Key: []byte("a/"), RangeEnd: []byte("a0")}
	succeed(t, d, roleGrant, &pb.AuthRoleGrantPermissionRequest{Name: "red", Perm: reading})
	succeed(t, d, userGrant, &pb.AuthUserGrantRoleRequest{User: "ann", Role: "red"})
	succeed(t, d, authEnable, &pb.AuthEnableRequest{})
}

func expectAnn(t *testing.T, d door) {
	ann := loggedIn(t, d, "ann", "pässword")
	if found := succeed(t, ann, kvRange, &pb.RangeRequest{Key: []byte("a/1")}); found["count"] != "1" {
		t.Errorf("ann reads %v", found)
	}
	if answer := ask(ann, kvPut, &pb.PutRequest{Key: []byte("a/1")}); answer["code"] != float64(codes.PermissionDenied) {
		t.Errorf("ann's put: %v", answer)
	}
	wrong := &pb.AuthenticateRequest{Name: "ann", Password: "secret"}
	if answer := ask(d, authenticate, wrong); answer["code"] != float64(codes.InvalidArgument) {
		t.Errorf("a wrong password: %v", answer)
	}
	succeed(t, loggedIn(t, d, "root", "secret"), userList, &pb.AuthUserListRequest{})
}

func TestUsersMoveInFromEtcd(t *testing.T) {
	etcd, pontoon, file := dial(t, startEtcd(t)), dial(t, startPontoon(t)), t.TempDir()+"/etcd.db"
	addAnn(t, etcd)
	save(t, loggedIn(t, etcd, "root", "secret"), file)
	restore := exec.Command(os.Getenv("PONTOON"), "ctl", "--addr", pontoon.address(), "etcd-restore", file)
	if said, err := restore.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, said)
	}
	if answer := succeed(t, pontoon, authStatus, &pb.AuthStatusRequest{}); answer["enabled"] != nil {
		t.Fatalf("the restore has switched logins on: %v", answer)
	}
	succeed(t, pontoon, authEnable, &pb.AuthEnableRequest{})
	expectAnn(t, pontoon)
}

// A new etcd takes the file that it finds in its folder. The hash behind the last page does no harm.
func TestUsersMoveOutToEtcd(t *testing.T) {
	pontoon, folder := dial(t, startPontoon(t)), t.TempDir()
	addAnn(t, pontoon)
	file := folder + "/member/snap/db"
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	save(t, loggedIn(t, pontoon, "root", "secret"), file)
	expectAnn(t, dial(t, startEtcdOn(t, folder)))
}

//! `etcdserverpb.Auth`, by which users and roles are managed, and `pontoonpb.Access`, by which
//! nodes follow them.
//!
//! Edits reach this service at the placement driver's leader. Each node answers logins and reads
//! from its own copy, also without a leader.

use std::sync::Arc;

use access::{AccessError, Edit, Need, Right, Table};
use base::StoreId;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use etcd_api::{Etcd, denied, lost_with_leader, of_host};
use node::PlacementHost;
use node::pd::host::{EditError, HostError};
use node::users::{AuthInfo, Identity};
use proto::Routes;
use proto::etcdserverpb::auth_server::{Auth, AuthServer};
use proto::etcdserverpb::{self as wire, ResponseHeader};
use proto::pontoonpb::access_server::{Access, AccessServer};
use proto::pontoonpb::{FollowRequest, FollowResponse};
use tonic::codec::CompressionEncoding;
use tonic::{Extensions, Request, Response, Status};

use crate::{Authenticator, Visit, random_bytes};

/// A login needs the connection's [`Visit`] among the request's extensions.
pub const AUTHENTICATE: &str = "/etcdserverpb.Auth/Authenticate";

type Answer<T> = Result<Response<T>, Status>;

#[derive(Clone)]
struct Users {
    host: PlacementHost,
    etcd: Etcd,
    gate: Authenticator,
}

/// Adds etcd's Auth service, and the service by which nodes follow the table of users.
pub fn add(routes: Routes, host: &PlacementHost, etcd: &Etcd, gate: &Authenticator) -> Routes {
    let users = Users { host: host.clone(), etcd: etcd.clone(), gate: gate.clone() };
    routes
        .add_service(AuthServer::new(users.clone()).accept_compressed(CompressionEncoding::Gzip))
        .add_service(AccessServer::new(users))
}

impl Users {
    fn header(&self) -> Option<ResponseHeader> {
        let revision = self.host.etcd().keys().map_or(0, |keys| keys.revision());
        self.etcd.header().map(|header| ResponseHeader { revision, ..header })
    }

    async fn edit(
        &self,
        extensions: &Extensions,
        act: String,
        edit: Edit,
    ) -> Result<Option<ResponseHeader>, Status> {
        let host = self.host.clone();
        self.act(extensions, act, async move { host.edit_access(edit).await }).await
    }

    /// Runs and records an act, to its end even if the caller hangs up.
    async fn act(
        &self,
        extensions: &Extensions,
        act: String,
        work: impl Future<Output = Result<(), EditError>> + Send + 'static,
    ) -> Result<Option<ResponseHeader>, Status> {
        let caller = AuthInfo::of(extensions).cloned();
        let done = tokio::spawn(async move {
            let done = work.await.map_err(|error| match error {
                EditError::Refused(refusal) => refused(&refusal),
                // The leadership may have ended behind the commit.
                EditError::Host(HostError::NotLeader(_)) => lost_with_leader(),
                EditError::Host(error) => of_host(&error),
            });
            if let Some(caller) = caller {
                let outcome = done.as_ref().map_or_else(Status::message, |()| "ok");
                caller.witness().acted(caller.identity(), &act, outcome);
            }
            done
        });
        done.await.map_err(|_| etcd_api::stopped())?.map(|()| self.header())
    }

    /// The table, for root and for a caller of whom the question `is_own`.
    fn table_for(
        &self,
        extensions: &Extensions,
        is_own: impl FnOnce(&Table, &str) -> bool,
    ) -> Result<Arc<Table>, Status> {
        let table = self.host.access().table();
        let Some(caller) = AuthInfo::of(extensions) else { return Ok(table) };
        if !caller.identity().name().is_some_and(|name| is_own(&table, name)) {
            caller.grant().meets(Need::Right(Right::Root)).map_err(|refusal| {
                caller.witness().refused("Auth: another's user or role", &refusal);
                denied(&refusal)
            })?;
        }
        Ok(table)
    }
}

fn refused(error: &AccessError) -> Status {
    match error.is_invalid() {
        true => Status::invalid_argument(error.to_string()),
        false => Status::failed_precondition(error.to_string()),
    }
}

fn keys(key: &[u8], range_end: &[u8]) -> String {
    format!("key \"{}\", end \"{}\"", key.escape_ascii(), range_end.escape_ascii())
}

#[tonic::async_trait]
impl Access for Users {
    /// A removed store learns no new secret, though the gate admits everybody while logins are off.
    async fn follow(&self, request: Request<FollowRequest>) -> Answer<FollowResponse> {
        let (_, extensions, request) = request.into_parts();
        let unavailable = |error: HostError| Status::unavailable(error.to_string());
        let answer = self.host.answer_follower(request).await.map_err(unavailable)?;
        let secret = answer.table.as_ref().map(|table| table.secret.clone()).unwrap_or_default();
        let proven = AuthInfo::of(&extensions).map(AuthInfo::identity);
        if !secret.is_empty()
            && proven != Some(&Identity::Node(secret))
            && self.host.is_removed(StoreId(request.store_id)).map_err(unavailable)?
        {
            return Err(Status::permission_denied("the store is removed"));
        }
        Ok(Response::new(answer))
    }
}

#[tonic::async_trait]
impl Auth for Users {
    async fn auth_enable(
        &self,
        request: Request<wire::AuthEnableRequest>,
    ) -> Answer<wire::AuthEnableResponse> {
        let (host, secret) = (self.host.clone(), Bytes::from_owner(random_bytes::<32>()));
        let work = async move { host.enable_logins(secret).await };
        let header = self.act(request.extensions(), "switch logins on".into(), work).await?;
        if !self.host.access().table().users().contains_key(access::ANONYMOUS) {
            tracing::warn!(
                "authentication is enabled: TiKV's clients and TiDB are refused unless they have a \
                 user's certificate, or there is a user {}",
                access::ANONYMOUS
            );
        }
        Ok(Response::new(wire::AuthEnableResponse { header }))
    }

    async fn auth_disable(
        &self,
        request: Request<wire::AuthDisableRequest>,
    ) -> Answer<wire::AuthDisableResponse> {
        let (_, extensions, _) = request.into_parts();
        let act = "switch logins off".into();
        let header = self.edit(&extensions, act, Edit::Disable).await?;
        Ok(Response::new(wire::AuthDisableResponse { header }))
    }

    async fn auth_status(
        &self,
        _: Request<wire::AuthStatusRequest>,
    ) -> Answer<wire::AuthStatusResponse> {
        let table = self.host.access().table();
        let (enabled, auth_revision) = (table.is_on(), table.revision());
        let header = self.header();
        Ok(Response::new(wire::AuthStatusResponse { header, enabled, auth_revision }))
    }

    async fn authenticate(
        &self,
        request: Request<wire::AuthenticateRequest>,
    ) -> Answer<wire::AuthenticateResponse> {
        if !self.host.access().table().is_on() {
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        }
        let visit = request.extensions().get::<Arc<Visit>>();
        let visit = visit.ok_or_else(|| Status::internal("the call came through no port"))?;
        let wire::AuthenticateRequest { name, password } = request.get_ref();
        let token = visit.authenticate(name, password).await.map_err(|bad| bad.for_etcd())?;
        Ok(Response::new(wire::AuthenticateResponse { header: self.header(), token }))
    }

    async fn user_add(
        &self,
        request: Request<wire::AuthUserAddRequest>,
    ) -> Answer<wire::AuthUserAddResponse> {
        let (_, extensions, wire::AuthUserAddRequest { name, password, options, .. }) =
            request.into_parts();
        let has_no_password = options.is_some_and(|options| options.no_password);
        let hash = match has_no_password {
            true => Bytes::new(),
            false => self.gate.hash(password).await.map_err(Status::unknown)?,
        };
        let act = format!("add user {name:?}");
        let edit = Edit::AddUser { name, hash, has_no_password };
        let header = self.edit(&extensions, act, edit).await?;
        Ok(Response::new(wire::AuthUserAddResponse { header }))
    }

    async fn user_change_password(
        &self,
        request: Request<wire::AuthUserChangePasswordRequest>,
    ) -> Answer<wire::AuthUserChangePasswordResponse> {
        let (_, extensions, request) = request.into_parts();
        let wire::AuthUserChangePasswordRequest { name, password, hashed_password } = request;
        let hash = match password.is_empty() {
            true => STANDARD.decode(hashed_password).map(Bytes::from).map_err(|e| e.to_string()),
            false => self.gate.hash(password).await,
        };
        let table = self.host.access().table();
        let stays =
            name != access::ROOT && table.users().get(&name).is_some_and(|it| it.has_no_password);
        let remark = if stays { ", who stays without one" } else { "" };
        let act = format!("change the password of user {name:?}{remark}");
        let edit = Edit::ChangePassword { name, hash: hash.map_err(Status::unknown)? };
        let header = self.edit(&extensions, act, edit).await?;
        Ok(Response::new(wire::AuthUserChangePasswordResponse { header }))
    }

    async fn user_delete(
        &self,
        request: Request<wire::AuthUserDeleteRequest>,
    ) -> Answer<wire::AuthUserDeleteResponse> {
        let (_, extensions, wire::AuthUserDeleteRequest { name }) = request.into_parts();
        let act = format!("delete user {name:?}");
        let header = self.edit(&extensions, act, Edit::DeleteUser { name }).await?;
        Ok(Response::new(wire::AuthUserDeleteResponse { header }))
    }

    async fn user_grant_role(
        &self,
        request: Request<wire::AuthUserGrantRoleRequest>,
    ) -> Answer<wire::AuthUserGrantRoleResponse> {
        let (_, extensions, wire::AuthUserGrantRoleRequest { user, role }) = request.into_parts();
        let act = format!("grant role {role:?} to user {user:?}");
        let header = self.edit(&extensions, act, Edit::GrantRole { user, role }).await?;
        Ok(Response::new(wire::AuthUserGrantRoleResponse { header }))
    }

    async fn user_revoke_role(
        &self,
        request: Request<wire::AuthUserRevokeRoleRequest>,
    ) -> Answer<wire::AuthUserRevokeRoleResponse> {
        let (_, extensions, wire::AuthUserRevokeRoleRequest { name: user, role }) =
            request.into_parts();
        let act = format!("revoke role {role:?} from user {user:?}");
        let header = self.edit(&extensions, act, Edit::RevokeRole { user, role }).await?;
        Ok(Response::new(wire::AuthUserRevokeRoleResponse { header }))
    }

    async fn user_get(
        &self,
        request: Request<wire::AuthUserGetRequest>,
    ) -> Answer<wire::AuthUserGetResponse> {
        let name = &request.get_ref().name;
        let table = self.table_for(request.extensions(), |_, own| own == name)?;
        let user = table.users().get(name).ok_or_else(|| refused(&AccessError::UserNotFound))?;
        let roles = user.roles.iter().cloned().collect();
        Ok(Response::new(wire::AuthUserGetResponse { header: self.header(), roles }))
    }

    async fn user_list(
        &self,
        _: Request<wire::AuthUserListRequest>,
    ) -> Answer<wire::AuthUserListResponse> {
        let users = self.host.access().table().users().keys().cloned().collect();
        Ok(Response::new(wire::AuthUserListResponse { header: self.header(), users }))
    }

    async fn role_add(
        &self,
        request: Request<wire::AuthRoleAddRequest>,
    ) -> Answer<wire::AuthRoleAddResponse> {
        let (_, extensions, wire::AuthRoleAddRequest { name }) = request.into_parts();
        let act = format!("add role {name:?}");
        let header = self.edit(&extensions, act, Edit::AddRole { name }).await?;
        Ok(Response::new(wire::AuthRoleAddResponse { header }))
    }

    async fn role_delete(
        &self,
        request: Request<wire::AuthRoleDeleteRequest>,
    ) -> Answer<wire::AuthRoleDeleteResponse> {
        let (_, extensions, wire::AuthRoleDeleteRequest { role: name }) = request.into_parts();
        let act = format!("delete role {name:?}");
        let header = self.edit(&extensions, act, Edit::DeleteRole { name }).await?;
        Ok(Response::new(wire::AuthRoleDeleteResponse { header }))
    }

    async fn role_grant_permission(
        &self,
        request: Request<wire::AuthRoleGrantPermissionRequest>,
    ) -> Answer<wire::AuthRoleGrantPermissionResponse> {
        let (_, extensions, request) = request.into_parts();
        let wire::AuthRoleGrantPermissionRequest { name: role, perm: permission } = request;
        let it = permission.clone().unwrap_or_default();
        let (kind, keys) = (it.perm_type().as_str_name(), keys(&it.key, &it.range_end));
        let act = format!("grant {kind} to role {role:?}: {keys}");
        let edit = Edit::GrantPermission { role, permission };
        let header = self.edit(&extensions, act, edit).await?;
        Ok(Response::new(wire::AuthRoleGrantPermissionResponse { header }))
    }

    async fn role_revoke_permission(
        &self,
        request: Request<wire::AuthRoleRevokePermissionRequest>,
    ) -> Answer<wire::AuthRoleRevokePermissionResponse> {
        let (_, extensions, request) = request.into_parts();
        let wire::AuthRoleRevokePermissionRequest { role, key, range_end } = request;
        let act = format!("revoke from role {role:?}: {}", keys(&key, &range_end));
        let edit = Edit::RevokePermission { role, key, range_end };
        let header = self.edit(&extensions, act, edit).await?;
        Ok(Response::new(wire::AuthRoleRevokePermissionResponse { header }))
    }

    async fn role_get(
        &self,
        request: Request<wire::AuthRoleGetRequest>,
    ) -> Answer<wire::AuthRoleGetResponse> {
        let role = &request.get_ref().role;
        let has_role = |table: &Table, own: &str| {
            table.users().get(own).is_some_and(|it| it.roles.contains(role))
        };
        let table = self.table_for(request.extensions(), has_role)?;
        let perm = table.permissions_of(role).map_err(|error| refused(&error))?;
        Ok(Response::new(wire::AuthRoleGetResponse { header: self.header(), perm }))
    }

    async fn role_list(
        &self,
        _: Request<wire::AuthRoleListRequest>,
    ) -> Answer<wire::AuthRoleListResponse> {
        let roles = self.host.access().table().roles().keys().cloned().collect();
        Ok(Response::new(wire::AuthRoleListResponse { header: self.header(), roles }))
    }
}

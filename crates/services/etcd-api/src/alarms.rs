//! etcd's alarms.
//!
//! NOSPACE stands by itself while puts are refused, and ends as soon as there is room. An alarm
//! that a client raises is stored, and stands until it is disarmed.

use access::{Need, Right};
use base::{KeyRange, RegionId};
use node::pd::host::rows;
use node::users::AuthInfo;
use placement::{ALARM_ROWS, alarm_of_row};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmMember, AlarmRequest, AlarmType};
use tonic::Status;

use crate::Etcd;
use crate::status::{denied, of_host, stopped};

impl Etcd {
    /// The alarms as this member knows them.
    pub(crate) async fn alarms(&self) -> Result<Vec<AlarmMember>, Status> {
        let store = self.queue.host().store();
        let engine = store.engine().clone();
        let read = move || rows(&*engine, &KeyRange::new(ALARM_ROWS.0, ALARM_ROWS.1));
        let raised = self.runtime().block(read).await.ok_or_else(stopped)?;
        let raised = raised.map_err(|error| of_host(&error.into()))?;
        let mut alarms: Vec<_> = raised.iter().filter_map(|(key, _)| alarm_of_row(key)).collect();
        let is_full = self.replica().keys().is_ok_and(|keys| keys.space().is_full());
        let member = store.views().full_disk_of(RegionId::SYSTEM);
        let member = member.or(is_full.then(|| store.store_id()));
        let own =
            member.map(|it| AlarmMember { member_id: it.0, alarm: AlarmType::Nospace.into() });
        alarms.extend(own.filter(|own| !alarms.contains(own)));
        Ok(alarms)
    }

    /// Returns the alarms that are listed, raised or disarmed.
    pub(crate) async fn answer_alarm(
        &self,
        caller: Option<&AuthInfo>,
        request: AlarmRequest,
    ) -> Result<Vec<AlarmMember>, Status> {
        let is_any = request.alarm() == AlarmType::None;
        if request.action() == AlarmAction::Get {
            self.local_keys().await?;
            let mut alarms = self.alarms().await?;
            alarms.retain(|it| is_any || it.alarm == request.alarm);
            return Ok(alarms);
        }
        if let Some(caller) = caller {
            caller.grant().meets(Need::Right(Right::Operate)).map_err(|refusal| {
                caller.witness().refused("Maintenance/Alarm", &refusal);
                denied(&refusal)
            })?;
        }
        let alarm = AlarmMember { member_id: request.member_id, alarm: request.alarm };
        let raises = request.action() == AlarmAction::Activate;
        if is_any {
            return Ok(Vec::new());
        }
        let set = self.queue.host().write(|placement| Ok(placement.set_alarm(alarm, raises)));
        let was_raised = set.await.map_err(|error| of_host(&error))?;
        if raises != was_raised {
            let verb = if raises { "raised" } else { "disarmed" };
            tracing::warn!("a client has {verb} the alarm {}", alarm.alarm().as_str_name());
        }
        Ok(Vec::from_iter((raises || was_raised).then_some(alarm)))
    }
}

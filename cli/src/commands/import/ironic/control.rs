//! Decides which nodes an import may touch, by which system controls them, and runs a takeover.

use std::collections::{BTreeMap, BTreeSet};

use bessemer_client::Error;
use bessemer_proto::{message, v1};
use futures::{StreamExt, stream};
use serde_json::Value;

use super::records;
use super::run::{AT_ONCE, Outcome, Run, is_observed};
use crate::commands::import::item::text;
use crate::commands::import::skip::Skip;
use crate::commands::import::takeover;
use crate::failure::Failure;
use crate::output::{escaped, print};

impl Run<'_> {
    /// Returns the nodes to import, and reports the others.
    pub(super) async fn admit(&mut self, items: Vec<Value>) -> Result<Vec<Value>, Failure> {
        let mut controlled = BTreeSet::new();
        let mut observed = BTreeMap::new();
        let has_takeover =
            items.iter().any(|it| takeover::is_marked(it) || takeover::was_taken_over(it));
        if self.is_pilot() || has_takeover {
            for node in self.session.client.all_nodes(&v1::NodeFilter::default()).await? {
                let id = node.metadata.clone().unwrap_or_default().id;
                if is_observed(&node) {
                    observed.insert(id, node);
                } else {
                    controlled.insert(id);
                }
            }
        }
        let mut admitted = Vec::new();
        for item in items {
            let is_controlled = controlled.contains(&text(&item, "uuid"));
            let is_in_pilot = self.is_pilot() || takeover::was_taken_over(&item);
            // Ironic's record of a node ends with its takeover.
            let is_stopped = takeover::is_marked(&item)
                || (takeover::was_taken_over(&item) && item["maintenance"] == true);
            if is_stopped && is_controlled {
                self.report("node", &item, Ok(false))?;
            } else if takeover::is_marked(&item) && !self.take_over {
                self.skip_marked(&item, Skip::Marked).await?;
            } else if is_controlled && is_in_pilot {
                let reason = Skip::TwoControllers;
                self.report("node", &item, Err(reason))?;
            } else if takeover::was_taken_over(&item)
                && let Some(own) = observed.get(&text(&item, "uuid")).filter(|_| !self.take_over)
            {
                self.report("node", &item, takeover::check_returned(&item, own).map(|()| false))?;
            } else if takeover::was_taken_over(&item) && !self.is_pilot() {
                let reason = Skip::TakenOver;
                self.report("node", &item, Err(reason))?;
            } else {
                admitted.push(item);
            }
        }
        if !self.take_over {
            return Ok(admitted);
        }
        self.replaced = observed;
        Box::pin(self.stop_ironic(admitted)).await
    }

    /// Puts the nodes that can be taken over into maintenance, and returns those to copy.
    async fn stop_ironic(&mut self, items: Vec<Value>) -> Result<Vec<Value>, Failure> {
        let passes = |item: &&Value| self.check_takeover(item).is_ok();
        let accepted: Vec<_> = items.iter().filter(passes).cloned().collect();
        let stop = |item| self.stop_node(item, &accepted);
        let results: Vec<_> = stream::iter(&items).map(stop).buffered(AT_ONCE).collect().await;
        let marked = self.ironic.nodes().await?.into_iter().filter(takeover::is_marked);
        self.marked = marked.map(|it| (text(&it, "uuid"), it)).collect();
        for (id, item) in &self.marked {
            if !takeover::was_taken_over(item) && items.iter().all(|it| it["uuid"] != *id) {
                let name = Self::name(item);
                eprintln!("warning: the takeover of {name} is unfinished; select it with --node");
            }
        }
        let mut stopped = Vec::new();
        for (item, result) in items.iter().zip(results) {
            let name = Self::name(item);
            let marked = self.marked.get(&text(item, "uuid"));
            let mut item = takeover::unmarked(marked.unwrap_or(item));
            let result = result.and_then(|()| self.check_takeover(&item));
            let own = self.replaced.get(&text(&item, "uuid"));
            let keeps_record = takeover::keeps_record(&item, own, self.prefer);
            // A new node's losses are reported when it is created.
            if result.is_ok() && !keeps_record && (own.is_some() || self.dry_run) {
                let mut lost = Vec::new();
                self.request(&item, &mut lost).ok();
                lost.iter().try_for_each(|what| self.lost("node", &item, what))?;
            }
            if let Some(own) = own.filter(|_| result.is_ok() && !keeps_record) {
                takeover::notes(&item, own).iter().for_each(|it| eprintln!("note: {name} {it}"));
                takeover::keep_flags(&mut item, own);
            }
            match (result, marked) {
                (Err(cause), Some(marked)) => self.skip_marked(marked, cause).await?,
                (Err(cause), None) => self.report("node", &item, Err(cause))?,
                _ if self.dry_run => print(&format!("would take over node {name}\n"))?,
                (_, None) => {
                    self.report("node", &item, Err(Skip::NotMarked))?;
                }
                (Ok(wanted), _) if keeps_record => {
                    let updated = records::set_login(&self.session.client, wanted).await;
                    Box::pin(self.finish_takeover(&item, updated.map(|()| false))).await?;
                }
                _ => stopped.push(item),
            }
        }
        Ok(stopped)
    }

    async fn stop_node(&self, item: &Value, selected: &[Value]) -> Result<(), Skip> {
        let client = &self.session.client;
        let id = text(item, "uuid");
        let own = self.replaced.get(&id);
        let wanted = self.check_takeover(item)?;
        records::check_conflicts(client, wanted.clone(), own.is_some(), selected).await?;
        let spec = wanted.spec.unwrap_or_default();
        records::check_conductor(client, &spec).await?;
        records::check_login(client, spec, own).await?;
        // The probes of a rack take a while.
        let item = self.ironic.node(&id).await?;
        self.check_takeover(&item)?;
        if !self.dry_run && !takeover::is_marked(&item) {
            self.has_marked.set(true);
            self.ironic.set_maintenance(&id, &takeover::reason_for(&item)).await?;
        }
        Ok(())
    }

    /// Returns the name and spec that the node will get.
    fn check_takeover(&self, item: &Value) -> Result<v1::CreateNodeRequest, Skip> {
        if !self.selection.selector_matches(item) {
            return Err(Skip::Deselected);
        }
        takeover::check_at_rest(item)?;
        takeover::check_choice(item, self.replaced.get(&text(item, "uuid")), self.prefer)?;
        self.request(item, &mut Vec::new())
    }

    /// In a takeover, resets the outdated records. Returns the nodes with which to continue.
    pub(super) async fn reset_replaced(
        &self,
        items: Vec<Value>,
        ports_and_groups: &[Value],
    ) -> Result<Vec<Value>, Failure> {
        let client = &self.session.client;
        let mut ready = Vec::new();
        for item in items {
            let id = text(&item, "uuid");
            let reset = async {
                let Some(read) = self.replaced.get(&id) else { return Ok(()) };
                let own = records::get(client, &id).await?;
                takeover::check_unchanged_here(read, &own)?;
                let wanted = self.request(&item, &mut Vec::new())?;
                records::reset(client, &own, &item, wanted).await?;
                let deleted = records::delete_other_ports(client, &id, ports_and_groups).await;
                deleted.map_err(Skip::from)
            };
            match Box::pin(reset).await {
                Ok(()) => ready.push(item.clone()),
                Err(cause) => self.skip_marked(&item, cause).await?,
            }
        }
        Ok(ready)
    }

    pub(super) async fn finish_takeover(
        &self,
        item: &Value,
        copied: Outcome,
    ) -> Result<(), Failure> {
        let client = &self.session.client;
        let id = text(item, "uuid");
        let finish = async {
            copied?;
            let current = self.ironic.node(&id).await?;
            takeover::check_unchanged(&self.marked[&id], &current)?;
            takeover::check_at_rest(&current)?;
            let recorded = self.ironic.set_extra(&id, takeover::FINISHED, "bessemer").await;
            // Only the response may have been lost.
            if recorded.is_err() && !takeover::was_taken_over(&self.ironic.node(&id).await?) {
                recorded?;
            }
            records::set_observed(client, &id, false).await?;
            records::get(client, &id).await
        };
        let node = match finish.await {
            Ok(node) => node,
            Err(cause) => return self.skip_marked(item, cause).await,
        };
        let name = Self::name(item);
        for warning in node.status.iter().flat_map(|it| &it.warnings) {
            eprintln!("warning: {name}: {}", escaped(warning));
        }
        print(&format!("took over node {name}\n"))
    }

    /// Reports a node that a takeover has put into maintenance, and which system controls it.
    async fn skip_marked(&self, item: &Value, cause: Skip) -> Result<(), Failure> {
        let request = message!(v1::GetNodeRequest { node: text(item, "uuid") });
        let control = match Box::pin(self.session.client.get_node(request)).await {
            Ok(node) if !is_observed(&node) => {
                "This site controls it now; keep it in maintenance in Ironic".to_owned()
            }
            Ok(_) | Err(Error::Refused(_)) => {
                let marked = self.marked.get(&text(item, "uuid")).unwrap_or(item);
                takeover::remedy(marked, &Self::name(item))
            }
            Err(_) => "It is in maintenance in Ironic; repeat the command".to_owned(),
        };
        self.report("node", item, Err(Skip::WhileMarked { cause: Box::new(cause), control }))
    }
}

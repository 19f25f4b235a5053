//! Following links and reading collections.

use futures::future::try_join_all;

use super::resource::Resource;
use super::service::Service;
use crate::HardwareError;

/// Maximum number of members to read. Real collections have up to a few hundred.
pub(super) const MEMBERS_MAX: usize = 2000;

/// Maximum number of pages to read.
const PAGES_MAX: usize = 100;

/// Maximum number of concurrent requests to one BMC.
pub(super) const REQUESTS_AT_ONCE: usize = 4;

/// The treatment of a resource that exists, and that the BMC refuses to serve.
#[derive(Debug, Clone, Copy)]
pub(super) enum Withheld {
    Skipped,
    Fails,
}

impl Service {
    /// The resource that a property links to, if the BMC serves it.
    pub(super) async fn linked(
        &self,
        from: &Resource,
        pointer: &str,
    ) -> Result<Option<Resource>, HardwareError> {
        match from.link(pointer)? {
            Some(path) => self.optional(path).await,
            None => Ok(None),
        }
    }

    /// Like [`Self::linked`], but a missing resource is an error.
    pub(super) async fn required(
        &self,
        from: &Resource,
        pointer: &str,
    ) -> Result<Resource, HardwareError> {
        let missing = || {
            from.request
                .failed(format!("the BMC has no {}", pointer.trim_start_matches('/')), false)
        };
        self.find(from.link(pointer)?.ok_or_else(missing)?).await?.ok_or_else(missing)
    }

    /// The paths of a system's BMCs: those that it links to, or else the only one of the service.
    pub(super) async fn manager_paths(
        &self,
        system: &Resource,
    ) -> Result<Vec<String>, HardwareError> {
        for pointer in ["/Links/ManagedBy", "/Links/Managers"] {
            let paths = system.links(pointer)?;
            if !paths.is_empty() {
                return Ok(paths);
            }
        }
        let Some(all) = self.linked(&self.root().await?, "/Managers").await? else {
            return Ok(Vec::new());
        };
        Ok(Some(self.member_paths(all).await?).filter(|it| it.len() == 1).unwrap_or_default())
    }

    /// The BMC's own resource.
    pub(super) async fn manager(
        &self,
        system: &Resource,
    ) -> Result<Option<Resource>, HardwareError> {
        let Some(path) = self.manager_paths(system).await?.into_iter().next() else {
            return Ok(None);
        };
        let manager = self.recent(&path).await?;
        self.memory.lock().history.note_served(&path, manager.is_some());
        Ok(manager)
    }

    /// Like [`Self::manager`], but a missing manager is an error.
    pub(super) async fn required_manager(
        &self,
        system: &Resource,
    ) -> Result<Resource, HardwareError> {
        let missing = || system.request.failed("the BMC shows no manager for the system", false);
        self.get(self.manager_paths(system).await?.first().ok_or_else(missing)?).await
    }

    /// All pages of a collection (DSP0266 9.3), given its first.
    pub(super) async fn pages(&self, first: Resource) -> Result<Vec<Resource>, HardwareError> {
        let mut pages = vec![first];
        while let Some(next) =
            pages[pages.len() - 1].text("/Members@odata.nextLink")?.map(str::to_owned)
            && pages.len() < PAGES_MAX
            && pages.iter().all(|page| page.path != next)
        {
            let Some(page) = self.find(&next).await? else { break };
            pages.push(page);
        }
        Ok(pages)
    }

    /// The paths of a collection's members.
    pub(super) async fn member_paths(
        &self,
        collection: Resource,
    ) -> Result<Vec<String>, HardwareError> {
        let mut paths = Vec::new();
        for page in self.pages(collection).await? {
            paths.extend(page.links("/Members")?);
        }
        // NVIDIA's GH200 lists a member twice.
        let mut seen = std::collections::HashSet::new();
        paths.retain(|path| seen.insert(path.clone()));
        paths.truncate(MEMBERS_MAX);
        Ok(paths)
    }

    /// The members of the collection that a property links to.
    pub(super) async fn members(
        &self,
        from: &Resource,
        pointer: &str,
    ) -> Result<Vec<Resource>, HardwareError> {
        match self.linked(from, pointer).await? {
            Some(collection) => self.each(&self.member_paths(collection).await?).await,
            None => Ok(Vec::new()),
        }
    }

    /// Reads the resources, and skips those that the BMC does not serve.
    pub(super) async fn each(&self, paths: &[String]) -> Result<Vec<Resource>, HardwareError> {
        self.each_of(paths, Withheld::Skipped).await
    }

    /// The resources at these paths, without the absent ones.
    pub(super) async fn each_of(
        &self,
        paths: &[String],
        withheld: Withheld,
    ) -> Result<Vec<Resource>, HardwareError> {
        let mut resources = Vec::new();
        for paths in paths.chunks(REQUESTS_AT_ONCE) {
            let requests: Vec<_> = paths.iter().map(|path| self.one_of(path, withheld)).collect();
            resources.extend(try_join_all(requests).await?.into_iter().flatten());
        }
        Ok(resources)
    }

    /// The resource, if it exists.
    pub(super) async fn one_of(
        &self,
        path: &str,
        withheld: Withheld,
    ) -> Result<Option<Resource>, HardwareError> {
        match withheld {
            Withheld::Skipped => self.optional(path).await,
            Withheld::Fails => self.find(path).await,
        }
    }
}

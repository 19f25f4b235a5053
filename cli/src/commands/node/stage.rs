//! `node stage`.

use bessemer_client::Goal;
use bessemer_proto::v1::node_order::Action;
use bessemer_proto::v1::{ImageSpec, StageImageRequest};

use super::fan_out::NodeRequest;
use super::order::Order;
use crate::commands::disk_argument::{Disk, root_hints};
use crate::commands::image_argument::{ImageDigest, image_spec};
use crate::commands::partition_arguments::PartitionArguments;
use crate::failure::Failure;
use crate::session::Session;

/// `node stage`.
#[derive(Debug, clap::Args)]
pub(crate) struct Stage {
    /// URL, file, UUID of a Glance image, or name or id of a prepared image. A file that the image
    /// cache cannot read is uploaded
    #[arg(long, value_name = "URL|PATH|NAME|ID", help_heading = "Image")]
    image: String,
    #[command(flatten)]
    digest: ImageDigest,
    /// The root disk, as the deployment will name it; repeatable
    #[arg(long, value_name = "DISK")]
    root_device: Vec<Disk>,
    #[command(flatten)]
    partitions: PartitionArguments,
    #[command(flatten)]
    order: Order,
}

impl Stage {
    pub(super) async fn run(self, session: &Session) -> Result<(), Failure> {
        let image_type = self.partitions.image_type.clone();
        let mut image = ImageSpec { image_type, ..image_spec(&self.image, &self.digest)? };
        self.order.supply(session, &self.image, &mut image).await?;
        let template = StageImageRequest {
            image: Some(image),
            root_device: root_hints(&self.root_device)?,
            partitions: self.partitions.layout(),
            ..StageImageRequest::default()
        };
        let action = |NodeRequest { node, command_id, version }| {
            let request = StageImageRequest { command_id, node, version, ..template.clone() };
            Action::Stage(request)
        };
        self.order.run(session, action, |_| Goal::Staged).await
    }
}

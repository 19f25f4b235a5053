//! `bessemer image`: prepared images.

use std::time::{Instant, SystemTime};

use bessemer_proto::v1::prepare_image_response::Update;
use bessemer_proto::v1::{
    EvictImageRequest, GetImageRequest, Image, ImageSpec, ListImagesRequest, PinImageRequest,
    PrepareImageRequest, ResolvedImage, VerifyImageRequest,
};
use clap::Subcommand;
use futures::StreamExt;

use crate::commands::image_argument::{ImageDigest, source_url};
use crate::failure::Failure;
use crate::output::{Column, View, print, quantity};
use crate::progress::{Plain, Screen, Transfer};
use crate::session::Session;

/// Length of the id prefix in tables, which is enough to identify an image.
const SHORT_ID_DIGITS: usize = 12;

/// In terminal columns.
const BAR_WIDTH: usize = 30;

const IMAGES: View<Image> = View {
    columns: &[
        Column { title: "NAME", wide: false, cell: |image, _| image.name.clone() },
        Column {
            title: "ID",
            wide: false,
            cell: |image, _| resolved(image).id.chars().take(SHORT_ID_DIGITS).collect(),
        },
        Column {
            title: "FORMAT",
            wide: false,
            cell: |image, _| resolved(image).source_format.clone(),
        },
        Column {
            title: "SIZE",
            wide: false,
            cell: |image, _| quantity::bytes(resolved(image).raw_size_bytes),
        },
        Column {
            title: "PACKED",
            wide: false,
            cell: |image, _| quantity::bytes(resolved(image).pack_size_bytes),
        },
        Column { title: "ZERO", wide: false, cell: |image, _| zero(image) },
        Column {
            title: "PREPARED",
            wide: false,
            cell: |image, now| quantity::age(image.prepared_at.as_ref(), now),
        },
        Column { title: "DIGEST", wide: true, cell: |image, _| digest(image) },
        Column { title: "SOURCE", wide: true, cell: |image, _| source(image).to_owned() },
    ],
    name: |image| image.name.clone(),
    fields: details,
};

static NOT_RESOLVED: std::sync::LazyLock<ResolvedImage> =
    std::sync::LazyLock::new(ResolvedImage::default);

fn resolved(image: &Image) -> &ResolvedImage {
    image.resolved.as_ref().unwrap_or(&NOT_RESOLVED)
}

fn source(image: &Image) -> &str {
    image.spec.as_ref().map_or("", |spec: &ImageSpec| &spec.source)
}

fn digest(image: &Image) -> String {
    bessemer_wire::deployment::raw_digest(resolved(image))
}

/// The part of the image that is empty and never sent.
fn zero(image: &Image) -> String {
    format!("{}%", quantity::percent(image.zero_chunk_count, image.chunk_count))
}

fn details(image: &Image, _: SystemTime) -> Vec<(&'static str, String)> {
    let resolved = resolved(image);
    vec![
        ("Name", image.name.clone()),
        ("ID", resolved.id.clone()),
        ("Source", source(image).to_owned()),
        ("Format", resolved.source_format.clone()),
        ("Source size", quantity::bytes(image.source_size_bytes)),
        ("Size", quantity::bytes(resolved.raw_size_bytes)),
        ("Digest", digest(image)),
        ("Packed", quantity::bytes(resolved.pack_size_bytes)),
        (
            "Chunks",
            format!(
                "{} of {}, {} of them zero",
                image.chunk_count,
                quantity::bytes(image.chunk_size_bytes.into()),
                image.zero_chunk_count
            ),
        ),
        ("Served at", image.urls.join("\n")),
        ("Prepared", quantity::instant(image.prepared_at.as_ref())),
        ("Pinned", if image.pinned { "yes" } else { "no" }.to_owned()),
    ]
}

#[derive(Debug, Subcommand)]
pub(crate) enum ImageCommand {
    /// Write a small qcow2 image for simulated machines. It holds no operating system
    Sample {
        /// Output file; must not exist yet
        file: std::path::PathBuf,
    },
    /// Prepare an image, or return it if it is already prepared.
    Prepare(Prepare),
    /// Prepare an image in every image cache, ahead of many deployments.
    Prefetch(Prepare),
    /// List prepared images
    List,
    /// Show a prepared image's details.
    Show(Named),
    /// Verify an image's stored data, and prepare it again if it is damaged.
    Verify(Named),
    /// Protect an image from eviction.
    Pin(Named),
    /// Allow an image to be evicted again.
    Unpin(Named),
    /// Evict an image; the next request prepares it again.
    Evict(Evict),
}

/// `image prepare` and `image prefetch`.
#[derive(Debug, clap::Args)]
pub(crate) struct Prepare {
    /// URL, or path on the image cache's host
    source: String,
    /// Image name. Default: the last part of the source.
    #[arg(long, default_value = "", hide_default_value = true)]
    name: String,
    /// Architecture to select from an oci:// index, such as `x86_64` or `aarch64`.
    #[arg(long, default_value = "", hide_default_value = true)]
    architecture: String,
    #[command(flatten)]
    digest: ImageDigest,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Named {
    /// Name, id or id prefix.
    image: String,
}

/// `image evict`.
#[derive(Debug, clap::Args)]
pub(crate) struct Evict {
    #[command(flatten)]
    named: Named,
    /// Evict the image even if it was used recently.
    #[arg(long)]
    force: bool,
}

impl ImageCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), Failure> {
        match self {
            Self::Sample { file } => crate::files::sample::save(&file).map_err(|error| {
                Failure::refused(format!("cannot write {}: {error}", file.display()))
            }),
            Self::Prepare(prepare) => prepare.run(session, false).await,
            Self::Prefetch(prepare) => prepare.run(session, true).await,
            Self::List => {
                let images = session.client.list_images(ListImagesRequest {}).await?.images;
                session.format.list(&images, &IMAGES)
            }
            Self::Show(Named { image }) => {
                let image = session.client.get_image(GetImageRequest { image }).await?;
                session.format.show(&image, &IMAGES)
            }
            Self::Verify(Named { image }) => verify(session, image).await,
            Self::Pin(Named { image }) => pin(session, image, true).await,
            Self::Unpin(Named { image }) => pin(session, image, false).await,
            Self::Evict(Evict { named: Named { image }, force }) => {
                let request = EvictImageRequest { image, force };
                let image = session.client.evict_image(request).await?.image.unwrap_or_default();
                if !session.format.is_prose() {
                    return session.format.show(&image, &IMAGES);
                }
                print(&format!(
                    "{} is evicted, {} freed\n",
                    image.name,
                    quantity::bytes(resolved(&image).pack_size_bytes)
                ))
            }
        }
    }
}

async fn verify(session: &Session, image: String) -> Result<(), Failure> {
    let mut screen = Screen::stderr();
    let mut verified = Vec::new();
    let began = Instant::now();
    let mut updates = session.client.verify_image(VerifyImageRequest { image: image.clone() });
    while let Some(update) = updates.next().await {
        let update = update?;
        let milliseconds = began.elapsed().as_millis().max(1);
        let rate = u128::from(update.checked_bytes) * 1000 / milliseconds;
        let transfer = Transfer {
            done_bytes: update.checked_bytes,
            total_bytes: update.total_bytes,
            bytes_per_second: u64::try_from(rate).unwrap_or(u64::MAX),
        };
        show(&mut screen, &image, "verifying", transfer);
        verified.extend(update.image.map(|image| (image, update.damaged_chunk_count)));
    }
    // Report the cache with the most damage.
    let worst = verified.into_iter().max_by_key(|(_, damaged)| *damaged);
    let Some((image, damaged)) = worst else {
        return Err(Failure::failed(format!("the check of {image} ended without an outcome")));
    };
    let (name, chunks) = (&image.name, image.chunk_count);
    if damaged == 0 {
        if !session.format.is_prose() {
            return session.format.show(&image, &IMAGES);
        }
        let read = quantity::bytes(resolved(&image).pack_size_bytes);
        return print(&format!("{name} is intact: {chunks} chunks, {read} read\n"));
    }
    Err(Failure::failed(format!("{damaged} of {chunks} chunks of {name} are damaged"))
        .hint(format!("they are being rebuilt from {}; verify the image again", source(&image))))
}

async fn pin(session: &Session, image: String, pinned: bool) -> Result<(), Failure> {
    let image = session.client.pin_image(PinImageRequest { image, pinned }).await?;
    session.format.show(&image, &IMAGES)
}

impl Prepare {
    async fn run(self, session: &Session, in_every_cache: bool) -> Result<(), Failure> {
        let source = source_url(&self.source)?.ok_or_else(|| {
            Failure::refused(format!("`{}` is neither a URL nor a file here", self.source))
                .hint("a path on the image cache's host begins with `/`")
        })?;
        let mut image = self.digest.of(source)?;
        let given = image.source.clone();
        crate::commands::upload::if_needed(session, &self.source, &mut image).await?;
        // An earlier upload of the same bytes may have another file name.
        let file_name = std::path::Path::new(&self.source).file_name().filter(|_| {
            self.name.is_empty() && image.source.rsplit('/').next() != given.rsplit('/').next()
        });
        let name = file_name.map_or(self.name, |it| it.to_string_lossy().into_owned());
        let image = Some(image);
        let request = PrepareImageRequest {
            image,
            name,
            in_every_cache,
            architecture: self.architecture,
            ..Default::default()
        };
        let mut screen = Screen::stderr();
        let mut updates = session.client.prepare_image(request);
        while let Some(response) = updates.next().await {
            match response?.update {
                Some(Update::Progress(progress)) => {
                    let transfer = Transfer {
                        done_bytes: progress.done_bytes,
                        total_bytes: progress.total_bytes,
                        bytes_per_second: progress.bytes_per_second,
                    };
                    show(&mut screen, &self.source, &progress.phase, transfer);
                }
                Some(Update::Image(image)) => {
                    for cache in &image.unreachable_caches {
                        eprintln!("warning: image cache {cache} is down, and lacks the image");
                    }
                    return session.format.show(&image, &IMAGES);
                }
                None => {}
            }
        }
        Err(Failure::failed(format!("the preparation of {} ended without an image", self.source)))
    }
}

fn show(screen: &mut Screen, source: &str, phase: &str, transfer: Transfer) {
    let live = format!("{phase:<12} {}", transfer.line(BAR_WIDTH));
    let plain =
        Plain { about: source.to_owned(), stage: phase.to_owned(), figures: transfer.figures() };
    screen.draw(&[live], &[plain]);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn list_shows_transfer_size() {
        const MIB: u64 = 1024 * 1024;
        let image = Image {
            name: "debian-12.qcow2".into(),
            resolved: Some(ResolvedImage {
                id: "0123456789abcdef0123".into(),
                source_format: "qcow2".into(),
                raw_size_bytes: 2048 * MIB,
                pack_size_bytes: 330 * MIB,
                ..ResolvedImage::default()
            }),
            chunk_count: 2048,
            zero_chunk_count: 1229,
            prepared_at: Some(prost_types::Timestamp { seconds: 0, nanos: 0 }),
            ..Image::default()
        };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(120);
        let expected = "\
NAME             ID            FORMAT  SIZE     PACKED   ZERO  PREPARED
debian-12.qcow2  0123456789ab  qcow2   2.0 GiB  330 MiB  60%   2m
";
        assert_eq!(IMAGES.table(&[image], false, now).render(), expected);
    }
}

//! Lists the whole bucket of the model, and the divided one while its names move, and compares the pages.

use std::fmt::Debug;

use super::groups::MAIN;
use super::model::{Case, Run};
use super::requests::{NAMES, PREFIXES};
use super::rows::{plain_id, plain_version};
use crate::bucket_range::listing::{JoinedPage, Listing, covered_names};
use crate::bucket_range::{self, NameRange, RangeView};
use crate::key::BucketSpace;
use crate::object::query::{self, After, ListObjects, ListVersions, ObjectPage, VersionPage, VersionsAfter};
use crate::upload;
use crate::upload::query::{ListUploads, UploadPage, UploadsAfter};
use crate::view::MetadataView;

const DELIMITERS: [Option<&str>; 8] =
    [None, None, Some("/"), Some("/"), Some("\0"), Some("a"), Some("\u{D7FF}"), Some("\u{10FFFF}")];

trait Compared: Listing<Page: PartialEq + Debug> + Debug {
    fn read(&self, view: &dyn MetadataView, space: BucketSpace) -> Self::Page;
    /// Returns the request for the page after this one, if it is truncated.
    fn following(&self, page: &Self::Page) -> Option<Self>;
    /// Removes what differs between the two buckets.
    fn plain(page: Self::Page) -> Self::Page;
}

impl Compared for ListObjects {
    fn read(&self, view: &dyn MetadataView, space: BucketSpace) -> ObjectPage {
        query::list_objects(view, space.owner, space.bucket, self).unwrap()
    }

    fn following(&self, page: &ObjectPage) -> Option<Self> {
        Some(Self { after: Some(After::Marker(page.next.clone()?)), ..self.clone() })
    }

    fn plain(page: ObjectPage) -> ObjectPage {
        let objects = page.objects.into_iter().map(|(name, version)| (name, plain_version(version))).collect();
        ObjectPage { objects, ..page }
    }
}

impl Compared for ListVersions {
    fn read(&self, view: &dyn MetadataView, space: BucketSpace) -> VersionPage {
        query::list_versions(view, space.owner, space.bucket, self).unwrap()
    }

    fn following(&self, page: &VersionPage) -> Option<Self> {
        Some(Self { after: Some(page.next.clone()?), ..self.clone() })
    }

    fn plain(mut page: VersionPage) -> VersionPage {
        page.versions.iter_mut().for_each(|listed| listed.record = plain_version(listed.record.clone()));
        page.next.iter_mut().for_each(|next| next.version = next.version.map(plain_id));
        page
    }
}

impl Compared for ListUploads {
    fn read(&self, view: &dyn MetadataView, space: BucketSpace) -> UploadPage {
        upload::query::list_uploads(view, space.owner, space.bucket, self).unwrap()
    }

    fn following(&self, page: &UploadPage) -> Option<Self> {
        Some(Self { after: Some(page.next.clone()?), ..self.clone() })
    }

    fn plain(mut page: UploadPage) -> UploadPage {
        page.uploads.iter_mut().for_each(|upload| upload.initiated_ms = 0);
        page
    }
}

impl Run {
    pub(super) fn compare_listings(&mut self) {
        self.finish_writes();
        for _ in 0..4 {
            let prefix = if self.dice.one_in(2) { "" } else { self.dice.pick(&PREFIXES) }.to_owned();
            let delimiter = self.dice.pick(&DELIMITERS).map(str::to_owned);
            let limit = self.dice.pick(&[0, 1, 2, 3, 5, 1_000]);
            let marker = match self.dice.below(4) {
                0 => Some(self.dice.pick(&NAMES).to_owned()),
                1 => Some(self.dice.pick(&PREFIXES).to_owned()),
                _ => None,
            };
            let after = marker.clone().map(if self.dice.one_in(2) { After::Key } else { After::Marker });
            self.compare_pages(ListObjects { prefix: prefix.clone(), delimiter: delimiter.clone(), after, limit });
            let after = marker.clone().map(|key| VersionsAfter { key, version: None });
            self.compare_pages(ListVersions { prefix: prefix.clone(), delimiter: delimiter.clone(), after, limit });
            let after = marker.map(|key| UploadsAfter { key, upload: None });
            self.compare_pages(ListUploads { prefix, delimiter, after, limit });
        }
    }

    /// Compares all pages of a listing. Each bucket continues at its own markers.
    fn compare_pages<L: Compared>(&mut self, first: L) {
        let mut next = Some((first.clone(), first));
        while let Some((in_whole, in_divided)) = next {
            let expected = in_whole.read(self.whole.view(self.whole.home.owner), self.whole.home);
            let page = self.read_joined(&in_divided);
            next = in_whole.following(&expected).zip(in_divided.following(&page));
            assert_eq!(L::plain(page), L::plain(expected), "{in_divided:?} in {:?}", self.divided.ranges());
        }
    }

    fn read_joined<L: Compared>(&mut self, list: &L) -> L::Page {
        let mut joined = JoinedPage::new(list.clone());
        let mut ranges_with_items = 0;
        while let Some((position, rest)) = joined.next_read() {
            let space = self.locate(MAIN, position);
            let names = self.divided.range(space).map_or(NameRange::ALL, |range| range.names.unwrap());
            let record = self.divided.bucket(space).unwrap();
            let view = self.divided.view(space.owner);
            let page = rest.read(&RangeView::new(view, space.owner, &record), space);
            assert_eq!(page, rest.read(view, space), "the bounds of the range hide a row");
            let covered = covered_names(rest, position, &page);
            if bucket_range::query::has_lock(view, space.owner, &record, &covered).unwrap() {
                self.note(Case::PageWithPartialName, true);
                self.deliver_until(|run| !run.has_partial_name(space));
                return self.read_joined(list);
            }
            ranges_with_items += usize::from(L::items(&page) > 0);
            joined.add(page, names.to.as_deref());
            if self.dice.one_in(12) {
                self.work_a_little();
            }
        }
        self.note(Case::PageOfSeveralRanges, ranges_with_items > 2);
        joined.into_page()
    }
}

//! Converting an image to records and back loses nothing.

use yakt::ids::Stamp;
use yakt::image::Image;

use super::World;

pub(super) fn check_snapshot_round_trip(simulation: &mut World) -> Result<(), String> {
    for node in &simulation.nodes {
        let image = &node.applied_state.image;
        let mut loaded_image = Image::default();
        for (offset, record) in image.records().enumerate() {
            let stamp = Stamp { offset: offset as i64, time: 0 };
            loaded_image.apply(&record, stamp).map_err(|error| format!("{record:?}: {error}"))?;
        }
        if !loaded_image.records().eq(image.records()) {
            return Err("an image loaded from its own records differs".to_owned());
        }
    }
    Ok(())
}

//! The identification LED (DSP0268): `LocationIndicatorActive`, or `IndicatorLED`, which it
//! replaces since 2020.3.

use std::time::Duration;

use serde_json::{Value, json};

use super::resource::Resource;
use super::service::Service;
use crate::poll::until;
use crate::{FenceCheck, HardwareError, Indicator};

const ACTIVE: &str = "/LocationIndicatorActive";
const LED: &str = "/IndicatorLED";

/// Timeout for the BMC to report the new state.
const SHOWN_LIMIT: Duration = Duration::from_secs(10);

/// Sets the system's LED, or else that of its chassis.
pub(super) async fn set(
    service: &Service,
    system: Resource,
    indicator: Indicator,
    entitled: FenceCheck<'_>,
) -> Result<(), HardwareError> {
    let chassis = system.link("/Links/Chassis/0")?.map(str::to_owned);
    let owner = match (is_seen(&system)?, chassis) {
        (None, Some(chassis)) => service.get(&chassis).await?,
        (Some(_), _) | (None, None) => system,
    };
    let body = order(&owner, indicator)?;
    let answer = service.patch(&owner, &body, entitled).await?;
    if !service.has_patched(&owner, &body, &answer).await {
        return Err(answer.refusal());
    }
    let request = answer.request;
    let look = || async {
        let shown = is_seen(&service.get(&owner.path).await?)?;
        Ok((shown == Some(indicator != Indicator::Off)).then_some(()))
    };
    until(SHOWN_LIMIT, look).await?.ok_or_else(|| {
        let limit = SHOWN_LIMIT.as_secs();
        request.failed(format!("accepted, but {limit} s later the indicator is unchanged"), true)
    })
}

/// Whether the LED is lit or blinking; `None` if the resource has none.
fn is_seen(owner: &Resource) -> Result<Option<bool>, HardwareError> {
    let led = owner.text(LED)?.map(|led| matches!(led, "Lit" | "Blinking"));
    Ok(owner.flag(ACTIVE)?.or(led))
}

/// The PATCH body. Prefers the newer property, except for blinking, which only the older one
/// supports.
fn order(owner: &Resource, indicator: Indicator) -> Result<Value, HardwareError> {
    let (has_active, has_led) = (owner.flag(ACTIVE)?.is_some(), owner.text(LED)?.is_some());
    match indicator {
        Indicator::Blinking if has_led => Ok(json!({"IndicatorLED": "Blinking"})),
        _ if has_active => Ok(json!({"LocationIndicatorActive": indicator != Indicator::Off})),
        Indicator::Lit if has_led => Ok(json!({"IndicatorLED": "Lit"})),
        Indicator::Off if has_led => Ok(json!({"IndicatorLED": "Off"})),
        _ => {
            Err(owner.request.failed("neither the system nor its chassis has an indicator", false))
        }
    }
}

//! The packets of MQTT 5 and 3.1.1 that a subscriber needs, in one form.

use std::num::NonZeroU16;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use prost::encoding::{decode_varint, encode_varint};
use rmqtt_codec::types::{Publish, QoS};
use rmqtt_codec::{MqttCodec, MqttPacket, v3, v5};
use tokio_util::codec::{Decoder, Encoder};

use crate::consumer::MESSAGE_BYTES_MAX;
use crate::{Credentials, Error, Result, Topics};

/// Long enough for a commit during an election, in which no ping is sent.
const KEEP_ALIVE_SECONDS: u16 = 120;
/// The most unacknowledged messages, and so of a batch. In MQTT 3.1.1 the broker decides.
const IN_FLIGHT_MAX: u16 = 8_192;
/// Of a packet that is too large only this start is read, which has the id to acknowledge.
const CUT_BYTES: usize = 256 << 10;

const UNSUBSCRIBE_ID: NonZeroU16 = NonZeroU16::MAX;
const RETAIN_ID: Option<NonZeroU16> = NonZeroU16::new(u16::MAX - 1);
/// How a broker of MQTT 3.1.1 refuses version 5.
const VERSION_REFUSED: [u8; 4] = [0x20, 2, 0, 1];

/// A message that the broker keeps for later subscribers. It is sent with QoS 1.
pub(super) struct Retained {
    pub(super) topic: String,
    pub(super) payload: Bytes,
}

pub(super) enum Outgoing {
    Connect {
        client_id: String,
        keys: Box<Credentials>,
        is_lasting: bool,
        /// The broker publishes it when the connection ends.
        will: Option<Retained>,
    },
    /// `number` is that of the first filter, from 1 on. If it `is_marked`, its messages bear that.
    Subscribe {
        filters: Vec<String>,
        number: NonZeroU16,
        is_marked: bool,
    },
    Publish {
        topic: String,
        payload: Bytes,
    },
    Retain(Retained),
    Unsubscribe(Vec<String>),
    Acknowledge(NonZeroU16),
    Ping,
    Disconnect,
}

pub(super) enum Incoming {
    Connected { has_session: bool, keep_alive: Option<Duration>, marks_copies: bool },
    Subscribed { first_refused: Option<usize> },
    Publish { publish: Box<Publish>, is_cut: bool },
    Other,
}

pub(super) struct Codec {
    packets: MqttCodec,
    /// What is left of a packet that was cut.
    skipped_bytes: usize,
}

impl Codec {
    pub(super) fn new(topics: &Topics) -> Self {
        let packets = match topics.is_mqtt_3 {
            true => MqttCodec::V3(v3::Codec::default()),
            false => MqttCodec::V5(v5::Codec::default()),
        };
        Self { packets, skipped_bytes: 0 }
    }
}

impl Decoder for Codec {
    type Item = Incoming;
    type Error = Error;

    fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Incoming>> {
        let skipped = self.skipped_bytes.min(input.len());
        input.advance(skipped);
        self.skipped_bytes -= skipped;
        if input.starts_with(&VERSION_REFUSED) {
            return Err(Error::protocol(
                "the broker speaks another version of MQTT: set the option mqtt_version",
            ));
        }
        let Some((&kind, mut body)) = input.split_first() else { return Ok(None) };
        let len = match decode_varint(&mut body) {
            Ok(len) => len as usize,
            Err(_) if input.len() <= size_of::<u32>() => return Ok(None),
            Err(error) => return Err(malformed(error)),
        };
        let is_cut = len > MESSAGE_BYTES_MAX;
        let Some(kept) = body.get(..if is_cut { CUT_BYTES } else { len }) else { return Ok(None) };
        // A copy, so that a small message does not hold the socket's buffer.
        let mut frame = BytesMut::with_capacity(kept.len() + 2 * size_of::<u64>());
        frame.put_u8(kind);
        encode_varint(kept.len() as u64, &mut frame);
        frame.put_slice(kept);
        self.skipped_bytes = len.saturating_add(input.len() - body.len());
        match self.packets.decode(&mut frame).map_err(malformed)? {
            Some((packet, _)) => incoming(packet, is_cut).map(Some),
            None => Err(malformed("it is incomplete")),
        }
    }
}

impl Encoder<Outgoing> for Codec {
    type Error = Error;

    fn encode(&mut self, packet: Outgoing, out: &mut BytesMut) -> Result<()> {
        let packet = match self.packets {
            MqttCodec::V3(_) => MqttPacket::V3(in_version_3(packet)),
            _ => MqttPacket::V5(in_version_5(packet)),
        };
        self.packets.encode(packet, out).map_err(Error::invalid)
    }
}

fn malformed(reason: impl std::fmt::Display) -> Error {
    Error::protocol(format!("the broker sends an invalid packet of MQTT: {reason}"))
}

fn incoming(packet: MqttPacket, is_cut: bool) -> Result<Incoming> {
    use MqttPacket::{V3, V5};
    let refused = |reason: &dyn std::fmt::Debug| {
        Err(Error::denied(format!("the broker refuses the connection: {reason:?}")))
    };
    Ok(match packet {
        V3(v3::Packet::Publish(publish)) | V5(v5::Packet::Publish(publish)) => {
            Incoming::Publish { publish, is_cut }
        }
        V3(v3::Packet::ConnectAck(answer)) => match answer.return_code {
            v3::ConnectAckReason::ConnectionAccepted => Incoming::Connected {
                has_session: answer.session_present,
                keep_alive: None,
                marks_copies: false,
            },
            reason => return refused(&reason),
        },
        V5(v5::Packet::ConnectAck(answer)) => match answer.reason_code {
            v5::ConnectAckReason::Success => Incoming::Connected {
                marks_copies: answer.subscription_identifiers_available,
                has_session: answer.session_present,
                keep_alive: answer
                    .server_keepalive_sec
                    .filter(|it| *it > 0)
                    .map(|it| Duration::from_secs(it.into())),
            },
            reason => return refused(&reason),
        },
        V3(v3::Packet::SubscribeAck { status, .. }) => Incoming::Subscribed {
            first_refused: status
                .iter()
                .position(|it| *it != v3::SubscribeReturnCode::Success(QoS::AtLeastOnce)),
        },
        V5(v5::Packet::SubscribeAck(answer)) => Incoming::Subscribed {
            first_refused: answer
                .status
                .iter()
                .position(|it| *it != v5::SubscribeAckReason::GrantedQos1)
                .map(|at| at + usize::from(answer.packet_id.get() - 1)),
        },
        V5(v5::Packet::Disconnect(why)) => {
            return Err(Error::unavailable(format!(
                "the broker ends the connection: {:?}",
                why.reason_code
            )));
        }
        _ => Incoming::Other,
    })
}

fn publication(topic: String, payload: Bytes) -> Box<Publish> {
    Box::new(Publish {
        dup: false,
        retain: false,
        qos: QoS::AtMostOnce,
        topic: topic.into(),
        packet_id: None,
        payload,
        properties: Some(Default::default()),
    })
}

impl Retained {
    fn publication(self) -> Box<Publish> {
        let plain = *publication(self.topic, self.payload);
        Box::new(Publish { retain: true, qos: QoS::AtLeastOnce, packet_id: RETAIN_ID, ..plain })
    }
}

fn in_version_3(packet: Outgoing) -> v3::Packet {
    match packet {
        Outgoing::Connect { client_id, keys, is_lasting, will } => {
            v3::Packet::Connect(Box::new(v3::Connect {
                last_will: will.map(|will| v3::LastWill {
                    qos: QoS::AtLeastOnce,
                    retain: true,
                    topic: will.topic.into(),
                    message: will.payload,
                }),
                clean_session: !is_lasting,
                keep_alive: KEEP_ALIVE_SECONDS,
                client_id: client_id.into(),
                username: keys.user.map(Into::into),
                password: keys.password.map(Into::into),
                ..Default::default()
            }))
        }
        Outgoing::Publish { topic, payload } => v3::Packet::Publish(publication(topic, payload)),
        Outgoing::Retain(message) => v3::Packet::Publish(message.publication()),
        Outgoing::Subscribe { filters, number, .. } => v3::Packet::Subscribe {
            packet_id: number,
            topic_filters: filters.into_iter().map(|it| (it.into(), QoS::AtLeastOnce)).collect(),
        },
        Outgoing::Unsubscribe(filters) => v3::Packet::Unsubscribe {
            packet_id: UNSUBSCRIBE_ID,
            topic_filters: filters.into_iter().map(Into::into).collect(),
        },
        Outgoing::Acknowledge(packet_id) => v3::Packet::PublishAck { packet_id },
        Outgoing::Ping => v3::Packet::PingRequest,
        Outgoing::Disconnect => v3::Packet::Disconnect,
    }
}

fn in_version_5(packet: Outgoing) -> v5::Packet {
    let options = || v5::SubscriptionOptions {
        qos: QoS::AtLeastOnce,
        retain_handling: v5::RetainHandling::AtSubscribeNew,
        ..Default::default()
    };
    match packet {
        Outgoing::Connect { client_id, keys, is_lasting, will } => {
            v5::Packet::Connect(Box::new(v5::Connect {
                last_will: will.map(|will| v5::LastWill {
                    qos: QoS::AtLeastOnce,
                    retain: true,
                    topic: will.topic.into(),
                    message: will.payload,
                    will_delay_interval_sec: None,
                    correlation_data: None,
                    message_expiry_interval: None,
                    content_type: None,
                    user_properties: Vec::new(),
                    is_utf8_payload: None,
                    response_topic: None,
                }),
                clean_start: !is_lasting,
                session_expiry_interval_secs: if is_lasting { u32::MAX } else { 0 },
                keep_alive: KEEP_ALIVE_SECONDS,
                receive_max: NonZeroU16::new(IN_FLIGHT_MAX),
                client_id: client_id.into(),
                username: keys.user.map(Into::into),
                password: keys.password.map(Into::into),
                ..Default::default()
            }))
        }
        Outgoing::Publish { topic, payload } => v5::Packet::Publish(publication(topic, payload)),
        Outgoing::Retain(message) => v5::Packet::Publish(message.publication()),
        Outgoing::Subscribe { filters, number, is_marked } => {
            v5::Packet::Subscribe(v5::Subscribe {
                packet_id: number,
                id: is_marked.then(|| number.into()),
                user_properties: Vec::new(),
                topic_filters: filters.into_iter().map(|it| (it.into(), options())).collect(),
            })
        }
        Outgoing::Unsubscribe(filters) => v5::Packet::Unsubscribe(v5::Unsubscribe {
            packet_id: UNSUBSCRIBE_ID,
            user_properties: Vec::new(),
            topic_filters: filters.into_iter().map(Into::into).collect(),
        }),
        Outgoing::Acknowledge(packet_id) => {
            v5::Packet::PublishAck(v5::PublishAck { packet_id, ..Default::default() })
        }
        Outgoing::Ping => v5::Packet::PingRequest,
        Outgoing::Disconnect => v5::Packet::Disconnect(Default::default()),
    }
}

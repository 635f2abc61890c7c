// The kinds of brokers to which events can be sent, and the options of each.
import type { Word } from '../words/words'

export interface Option {
  name: string
  word: Word
  isRequired?: true
  /** The values that the server accepts. Without them, it is free text. */
  values?: string[]
}

const OPTIONS: Record<string, Option[]> = {
  amqp: [
    { name: 'exchange', word: 'broker_exchange' },
    { name: 'routing_key', word: 'broker_routing_key' },
    { name: 'exchange_type', word: 'broker_exchange_type', values: ['direct', 'fanout', 'topic', 'headers'] },
  ],
  kafka: [
    { name: 'topic', word: 'broker_topic', isRequired: true },
    { name: 'sasl_mechanism', word: 'broker_sasl', values: ['plain', 'scram-sha-256', 'scram-sha-512'] },
  ],
  nats: [
    { name: 'subject', word: 'broker_subject', isRequired: true },
    { name: 'jetstream', word: 'broker_jetstream', values: ['on', 'off'] },
  ],
  mqtt: [
    { name: 'topic', word: 'broker_topic', isRequired: true },
    { name: 'qos', word: 'broker_qos', values: ['1', '2'] },
  ],
  redis: [
    { name: 'key', word: 'broker_key', isRequired: true },
    { name: 'format', word: 'broker_format', values: ['namespace', 'access'] },
  ],
}
const CREDENTIALS: Option[] = [
  { name: 'username', word: 'signin_user' },
  { name: 'password', word: 'signin_password' },
]
/** Each is a text in PEM. */
const CERTIFICATES: Option[] = [
  { name: 'ca', word: 'broker_ca' },
  { name: 'client_cert', word: 'broker_client_cert' },
  { name: 'client_key', word: 'broker_client_key' },
]

/** Returns the broker that the scheme of an address names, or nothing for a webhook. */
export function brokerAt(url: string): { kind: string; options: Option[]; certificates: Option[] } | undefined {
  const [, kind = '', tls] = /^(amqp|kafka|nats|mqtt|redis)(s|\+tls)?:\/\//.exec(url.trim().toLowerCase()) ?? []
  const options = OPTIONS[kind]
  return options && { kind, options: [...options, ...CREDENTIALS], certificates: tls ? CERTIFICATES : [] }
}

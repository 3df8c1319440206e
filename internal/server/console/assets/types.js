// Types only; browsers never load this file. The API's are generated from docs/reference/openapi.yaml.

/**
 * @typedef {import('pegasus-api').components['schemas']} Schemas
 * @typedef {Schemas['Protection']} Protection
 * @typedef {Schemas['TableProtection']} TableProtection
 * @typedef {Schemas['Copy']} Copy
 * @typedef {Schemas['Flow']} Flow
 * @typedef {Schemas['LinkSide']} LinkSide
 * @typedef {Schemas['BackupFolder']} BackupFolder
 * @typedef {Schemas['Timeline']} Timeline
 * @typedef {Schemas['Lane']} Lane
 * @typedef {Schemas['LaneBackup']} LaneBackup
 * @typedef {Schemas['InfoDetail']} Cluster
 * @typedef {Schemas['NodeDetail']} DataNode
 * @typedef {Schemas['PartitionDetail']} Partition
 * @typedef {Schemas['Job']} Job
 * @typedef {Schemas['ScheduleDetail']} Schedule
 * @typedef {Schemas['Health']} Health
 * @typedef {Schemas['Traffic']} Traffic
 * @typedef {Schemas['TrafficRow']} TrafficRow
 * @typedef {Schemas['TrafficPoint']} TrafficPoint
 * @typedef {Schemas['EventList']} EventList
 */

/**
 * @typedef {object} Answers the bodies of the routes that the console reads
 * @property {Protection} protection
 * @property {Timeline} timeline
 * @property {Health} health
 * @property {Traffic} traffic
 * @property {EventList} events
 * @property {Cluster} cluster
 * @property {{nodes: DataNode[]}} nodes
 * @property {{partitions: Partition[]}} partitions
 * @property {{jobs: Job[]}} jobs
 * @property {{schedules: Schedule[]}} schedules
 */

/**
 * @typedef {object} Context what a page is drawn from
 * @property {<Name extends keyof Answers>(name: Name, table?: string) => Answers[Name] | undefined} read
 *   the latest answer of a route, which is polled while the page reads it
 * @property {string} argument the part of the address after the page's name
 * @property {() => void} redraw
 */

/** @typedef {'good' | 'warn' | 'bad' | 'busy' | 'plain'} Tone */

export {};

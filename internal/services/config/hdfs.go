package config

// HDFS says how remote files at hdfs:// and webhdfs:// addresses are reached: by nodes for the server's keys, by the verbs for the client's.
type HDFS struct {
	ConfDir         string `key:"conf_dir" example:"/etc/hadoop/conf" desc:"Hadoop configuration directory with core-site.xml and hdfs-site.xml, which define the NameNodes of a nameservice. Default: $HADOOP_CONF_DIR."`
	User            string `key:"user" example:"pegasus" desc:"HDFS user name when Kerberos is not used. Default: $HADOOP_USER_NAME, or else the user of the process."`
	Principal       string `key:"principal" example:"pegasus@EXAMPLE.COM" desc:"Kerberos principal to log in as, with its keytab. _HOST, as in pegasus/_HOST@EXAMPLE.COM, stands for this machine's name in lower case."`
	Keytab          string `key:"keytab" example:"/etc/pegasus/pegasus.keytab" desc:"Keytab of the principal."`
	CredentialCache string `key:"credential_cache" example:"/tmp/krb5cc_1000" desc:"Kerberos credential cache that another process renews, instead of a keytab. It is reread for each connection."`
	KerberosConfig  string `key:"kerberos_config" example:"/etc/krb5.conf" desc:"Kerberos configuration file. Default: $KRB5_CONFIG, or else /etc/krb5.conf."`
	CAFile          string `key:"ca_file" example:"/etc/pegasus/hadoop-ca.pem" desc:"PEM file with the CAs of the NameNodes and DataNodes, for swebhdfs:// URLs. Default: the system's CAs."`
	Replication     int    `key:"replication" min:"0" max:"10" desc:"HDFS replication factor of new files. 0: the HDFS default."`
}

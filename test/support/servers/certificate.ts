import { execFileSync } from 'node:child_process';
import { program } from './program';

interface CertificateOptions {
  /** The file that receives the private key. */
  readonly key: string;
  /** The file that receives the certificate. */
  readonly cert: string;
  /** Default: `localhost`. */
  readonly commonName?: string;
  /** The alternative names, such as `IP:127.0.0.1`. Default: none. */
  readonly names?: readonly string[];
}

/** Creates a self-signed certificate that is valid for two days. */
export async function createCertificate(options: CertificateOptions): Promise<void> {
  const { key, cert, commonName = 'localhost', names = [] } = options;
  const subject = ['-x509', '-newkey', 'rsa:2048', '-nodes', '-days', '2', '-subj', `/CN=${commonName}`];
  const extension = names.length > 0 ? ['-addext', `subjectAltName = ${names.join(',')}`] : [];

  const openssl = await program('openssl', 'openssl');
  execFileSync(openssl, ['req', ...subject, ...extension, '-keyout', key, '-out', cert], { stdio: 'ignore' });
}
